//! The console's files, embedded as they are written.

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;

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
    asset!("style.css", "text/css; charset=utf-8"),
    asset!("layout.css", "text/css; charset=utf-8"),
    asset!("api.js", SCRIPT),
    asset!("app.js", SCRIPT),
    asset!("dom.js", SCRIPT),
    asset!("form.js", SCRIPT),
    asset!("poll.js", SCRIPT),
    asset!("record-forms.js", SCRIPT),
    asset!("server-map.js", SCRIPT),
    asset!("sound-input.js", SCRIPT),
    asset!("user-forms.js", SCRIPT),
    asset!("pages/audit.js", SCRIPT),
    asset!("pages/calls.js", SCRIPT),
    asset!("pages/events.js", SCRIPT),
    asset!("pages/kinds.js", SCRIPT),
    asset!("pages/login.js", SCRIPT),
    asset!("pages/overview.js", SCRIPT),
    asset!("pages/records.js", SCRIPT),
    asset!("pages/route.js", SCRIPT),
    asset!("pages/sql.js", SCRIPT),
    asset!("pages/user.js", SCRIPT),
    asset!("pages/users.js", SCRIPT),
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
