//! The dashboard's static files, embedded in the binary.

use axum::Router;
use axum::http::{HeaderMap, HeaderName, header};
use axum::routing::get;

use super::gzip::SharedBody;

/// The dashboard's Content-Security-Policy. It forbids other origins and inline scripts, so that an image name cannot
/// inject code.
const CSP: &str = "default-src 'self'; object-src 'none'; base-uri 'none'; frame-ancestors 'none'; form-action 'none'";

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

/// Path, content type and contents of each file. `vendor` holds the uPlot charting library and its license.
const FILES: [(&str, &str, &str); 24] = [
    ("/", HTML, include_str!("dashboard/index.html")),
    ("/actions.js", SCRIPT, include_str!("dashboard/actions.js")),
    ("/app.js", SCRIPT, include_str!("dashboard/app.js")),
    ("/bulk.js", SCRIPT, include_str!("dashboard/bulk.js")),
    ("/changes.js", SCRIPT, include_str!("dashboard/changes.js")),
    ("/chart.js", SCRIPT, include_str!("dashboard/chart.js")),
    ("/common.js", SCRIPT, include_str!("dashboard/common.js")),
    ("/details.js", SCRIPT, include_str!("dashboard/details.js")),
    ("/dialog.js", SCRIPT, include_str!("dashboard/dialog.js")),
    ("/history.js", SCRIPT, include_str!("dashboard/history.js")),
    ("/icon.svg", "image/svg+xml", include_str!("dashboard/icon.svg")),
    ("/ladder.js", SCRIPT, include_str!("dashboard/ladder.js")),
    ("/pages.js", SCRIPT, include_str!("dashboard/pages.js")),
    ("/report.js", SCRIPT, include_str!("dashboard/report.js")),
    ("/review.js", SCRIPT, include_str!("dashboard/review.js")),
    ("/rollout.js", SCRIPT, include_str!("dashboard/rollout.js")),
    ("/run.js", SCRIPT, include_str!("dashboard/run.js")),
    ("/states.js", SCRIPT, include_str!("dashboard/states.js")),
    ("/stream.js", SCRIPT, include_str!("dashboard/stream.js")),
    ("/style.css", STYLE, include_str!("dashboard/style.css")),
    ("/verdict.js", SCRIPT, include_str!("dashboard/verdict.js")),
    ("/vendor/uPlot.iife.min.js", SCRIPT, include_str!("dashboard/vendor/uPlot.iife.min.js")),
    ("/vendor/uPlot.min.css", STYLE, include_str!("dashboard/vendor/uPlot.min.css")),
    ("/vendor/uPlot.LICENSE", "text/plain; charset=utf-8", include_str!("dashboard/vendor/uPlot.LICENSE")),
];

/// Returns true if `path` is a static file. Static files are public, but the data that they load requires a login.
pub(super) fn is_static_file(path: &str) -> bool {
    FILES.iter().any(|(file, ..)| *file == path)
}

/// Returns the routes for the static files.
pub(super) fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    FILES.iter().fold(Router::new(), |router, (path, content_type, text)| {
        let headers: [(HeaderName, &'static str); 3] = [
            // Browsers must not keep serving the old dashboard after an upgrade.
            (header::CACHE_CONTROL, "no-cache"),
            (header::CONTENT_SECURITY_POLICY, CSP),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        let body = SharedBody::new(content_type, (*text).into());
        router.route(path, get(move |request: HeaderMap| async move { (headers, body.into_response(&request)) }))
    })
}
