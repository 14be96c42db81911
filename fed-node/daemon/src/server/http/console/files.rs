//! The console's files, embedded as they are written.

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;

const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

macro_rules! asset {
    ($name:literal, $media_type:expr) => {
        (
            concat!("/console/", $name),
            $media_type,
            include_str!(concat!("assets/", $name)),
        )
    };
}

/// Path, media type and content.
const FILES: &[(&str, &str, &str)] = &[
    ("/", "text/html; charset=utf-8", include_str!("assets/index.html")),
    asset!("icon.svg", "image/svg+xml"),
    asset!("style.css", STYLE),
    asset!("layout.css", STYLE),
    asset!("forms.css", STYLE),
    asset!("flow.css", STYLE),
    asset!("manual.css", STYLE),
    asset!("api.js", SCRIPT),
    asset!("app.js", SCRIPT),
    asset!("bulk.js", SCRIPT),
    asset!("call-records.js", SCRIPT),
    asset!("controls.js", SCRIPT),
    asset!("dom.js", SCRIPT),
    asset!("first-steps.js", SCRIPT),
    asset!("flow-chart.js", SCRIPT),
    asset!("form.js", SCRIPT),
    asset!("list.js", SCRIPT),
    asset!("live-cards.js", SCRIPT),
    asset!("manual.js", SCRIPT),
    asset!("navigation.js", SCRIPT),
    asset!("objects.js", SCRIPT),
    asset!("picker.js", SCRIPT),
    asset!("poll.js", SCRIPT),
    asset!("checks.js", SCRIPT),
    asset!("record-facts.js", SCRIPT),
    asset!("record-forms.js", SCRIPT),
    asset!("server-map.js", SCRIPT),
    asset!("servers.js", SCRIPT),
    asset!("sound-input.js", SCRIPT),
    asset!("suggestions.js", SCRIPT),
    asset!("user-forms.js", SCRIPT),
    asset!("week-editor.js", SCRIPT),
    asset!("pages/audit.js", SCRIPT),
    asset!("pages/call.js", SCRIPT),
    asset!("pages/calls.js", SCRIPT),
    asset!("pages/events.js", SCRIPT),
    asset!("pages/files.js", SCRIPT),
    asset!("pages/flow.js", SCRIPT),
    asset!("pages/history.js", SCRIPT),
    asset!("pages/live.js", SCRIPT),
    asset!("pages/login.js", SCRIPT),
    asset!("pages/overview.js", SCRIPT),
    asset!("pages/record.js", SCRIPT),
    asset!("pages/records.js", SCRIPT),
    asset!("pages/route.js", SCRIPT),
    asset!("pages/server.js", SCRIPT),
    asset!("pages/servers.js", SCRIPT),
    asset!("pages/settings.js", SCRIPT),
    asset!("pages/sql.js", SCRIPT),
    asset!("pages/user.js", SCRIPT),
];

pub(super) fn router() -> Router {
    FILES
        .iter()
        .fold(Router::new(), |router, &(path, media_type, content)| {
            router.route(
                path,
                get(move || async move { ([(CONTENT_TYPE, media_type)], content) }),
            )
        })
}
