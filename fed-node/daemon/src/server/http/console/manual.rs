//! The manual at `/manual/`: the files of `docs/` under their own paths, with Markdown rendered as HTML.

use std::sync::OnceLock;

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;
use pulldown_cmark::{Alignment, Event, Options, Parser, Tag, html};

/// Returns the file with a path relative to `docs/`.
type Files = fn(&str) -> Option<&'static [u8]>;

static FILES: OnceLock<Files> = OnceLock::new();

const CONTENTS: &str = "SUMMARY.md";
const NOT_FOUND: &str = "# Not found\n\nThe manual has no such page. See the [contents](/manual/).";

/// Sets the manual that the nodes of this process serve. Without one, no page is found.
pub fn provide_manual(files: Files) {
    FILES.get_or_init(|| files);
}

pub(super) fn router() -> Router {
    Router::new()
        .route("/manual", get(async || Redirect::permanent("/manual/")))
        .route("/manual/", get(async || respond(CONTENTS)))
        .route("/manual/{*path}", get(async |Path(path): Path<String>| respond(&path)))
}

fn respond(path: &str) -> Response {
    let Some(content) = FILES.get().and_then(|files| files(path)) else {
        return (StatusCode::NOT_FOUND, Html(render(NOT_FOUND, "text"))).into_response();
    };
    let media_type = match path.rsplit('.').next() {
        Some("md") => {
            let class = if path == CONTENTS { "contents" } else { "text" };
            return Html(render(&String::from_utf8_lossy(content), class)).into_response();
        }
        Some("png") => "image/png",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };
    ([(CONTENT_TYPE, media_type)], content).into_response()
}

/// A whole HTML document. `class` selects the layout in `manual.css`.
fn render(markdown: &str, class: &str) -> String {
    let events = Parser::new_ext(markdown, Options::ENABLE_TABLES).into_offset_iter();
    let events = events.map(|(mut event, range)| {
        match &mut event {
            Event::Start(Tag::Heading { id, .. }) => *id = Some(anchor(&markdown[range]).into()),
            // An alignment would be an inline style, which the content security policy forbids.
            Event::Start(Tag::Table(columns)) => columns.fill(Alignment::None),
            _ => {}
        }
        event
    });
    let (mut title, mut body) = (String::new(), String::new());
    let heading = markdown.lines().find_map(|line| line.strip_prefix("# "));
    html::push_html(&mut title, heading.into_iter().map(|text| Event::Text(text.into())));
    html::push_html(&mut body, events);
    format!(include_str!("manual.html"), title = title, class = class, body = body)
}

/// The anchor that mdBook and GitHub give a heading.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().replace(' ', "-")
}
