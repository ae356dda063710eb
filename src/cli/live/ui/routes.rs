//! Routes of the UI server: static files and views.

use percent_encoding::percent_decode_str;

use crate::cli::live::route::Route;

/// The maximum length of a search query, in characters.
const QUERY_CHARS_MAX: usize = 200;

/// The static files, as (path, content type, body). They contain no cluster data.
const FILES: [(&str, &str, &str); 4] = [
    (
        "/",
        "text/html; charset=utf-8",
        include_str!("page/index.html"),
    ),
    (
        "/page.js",
        "text/javascript; charset=utf-8",
        include_str!("page/page.js"),
    ),
    (
        "/page.css",
        "text/css; charset=utf-8",
        include_str!("page/page.css"),
    ),
    ("/icon.svg", "image/svg+xml", include_str!("page/icon.svg")),
];

/// Returns the content type and body of the static file at `path`.
pub(super) fn file(path: &str) -> Option<(&'static str, &'static str)> {
    let file = FILES.iter().find(|file| file.0 == path)?;
    Some((file.1, file.2))
}

/// Parses a view path: `/view/`, `/view/limit/NAMESPACE/KEY`, `/view/lock/…`,
/// `/view/pod/NAMESPACE/NAME`, `/view/claim/…`, `/view/job/…`, or `/view/find/TEXT` to search by
/// name.
pub(super) fn parse_route(path: &str) -> Option<Route> {
    let path = percent_decode_str(path.strip_prefix("/view/")?);
    let path = path.decode_utf8().ok()?;
    if path.is_empty() {
        return Some(Route::All);
    }

    let (kind, rest) = path.split_once('/')?;
    if kind == "find" {
        let text = rest.trim().chars().take(QUERY_CHARS_MAX).collect();
        return Some(Route::Search(text));
    }

    let (namespace, name) = rest.split_once('/')?;
    Route::object(kind, namespace, name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::{HolderKind, LimitKey, LimitKind};

    #[test]
    fn page_loads_no_external_resources() {
        for (path, _, text) in FILES {
            let addresses =
                text.matches("http").count() - text.matches("http://www.w3.org/2000/svg").count();
            assert_eq!(addresses, 0, "{path}");
            for markup in [
                "innerHTML",
                "insertAdjacentHTML",
                "document.write",
                " style=",
            ] {
                assert!(!text.contains(markup), "{path}: {markup}");
            }
        }
    }

    #[test]
    fn paths_parse_to_routes() {
        assert_eq!(parse_route("/view/"), Some(Route::All));
        assert_eq!(
            parse_route("/view/find/%20job%2Fx%C3%BC "),
            Some(Route::Search("job/xü".to_owned()))
        );
        let key = LimitKey::new(LimitKind::Limit, "ci".into(), "build--w1".into());
        let limit = Some(Route::Limit(key));
        assert_eq!(parse_route("/view/limit/ci/build:w1"), limit);
        assert_eq!(parse_route("/view/limit/ci/build%3Aw1"), limit);
        let claim = Route::Request(HolderKind::Claim, "a".into(), "b".into());
        assert_eq!(parse_route("/view/claim/a/b"), Some(claim));
        for invalid in [
            "/view/limit",
            "/view/limit/a",
            "/view/node/a/b",
            "/view/%ff",
        ] {
            assert_eq!(parse_route(invalid), None, "{invalid}");
        }
    }
}
