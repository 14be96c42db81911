//! The node serves the manual, and the console links only to its pages.

use crate::documents::{anchors, book, pages};
use crate::http::Curl;
use crate::support::Federation;

/// The strings in the console's scripts that name a Markdown file.
fn console_links() -> Vec<String> {
    let scripts = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/daemon/src/server/http/console/assets/**/*.js"
    );
    let mut links = Vec::new();
    for script in glob::glob(scripts).unwrap() {
        let text = std::fs::read_to_string(script.unwrap()).unwrap();
        links.extend(
            text.split('"')
                .filter(|piece| piece.ends_with(".md"))
                .map(str::to_owned),
        );
    }
    links
}

#[test]
fn every_page_is_served_with_its_anchors_and_the_console_links_to_no_other() {
    let federation = Federation::start(1);
    let curl = Curl::plain(&federation.nodes[0]);
    let get = |path: &str, status: u16, media_type: &str| {
        let response = curl.page(&format!("/manual/{path}"));
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status} "))
                && response.contains(&format!("content-type: {media_type}"))
                && response.contains("content-security-policy: default-src 'none'"),
            "{path}: {response:.600}"
        );
        response
    };
    let pages = pages();
    for page in &pages {
        let html = get(page, 200, "text/html");
        for anchor in anchors(&std::fs::read_to_string(book().join(page)).unwrap()) {
            assert!(html.contains(&format!(" id=\"{anchor}\">")), "{page}#{anchor}");
        }
        assert!(!html.contains(" style=\""), "{page} has an inline style");
    }
    assert!(get("", 200, "text/html").contains(r#"<a href="getting-started/console.md">"#));
    get("console.png", 200, "image/png");
    get("office.yaml", 200, "text/plain");
    for missing in ["nowhere.md", "telephony", "..%2FREADME.md"] {
        get(missing, 404, "text/html");
    }

    let mut links = console_links();
    assert!(links.len() > 20, "{links:?}");
    links.retain(|link| !pages.contains(link));
    assert!(links.is_empty(), "the console links to {links:?}");
}
