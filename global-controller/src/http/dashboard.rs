//! The dashboard's files, compiled into the program.

use axum::Router;
use axum::http::{HeaderName, header};
use axum::routing::get;

/// The Content-Security-Policy of the page: nothing from other hosts and no inline scripts, so that a container image's
/// name can't inject code.
const POLICY: &str =
    "default-src 'self'; object-src 'none'; base-uri 'none'; frame-ancestors 'none'; form-action 'none'";

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

/// The files of the page: path, type and text. `vendor` is uPlot, which draws curves (its licence is beside it).
const FILES: [(&str, &str, &str); 12] = [
    ("/", HTML, include_str!("../dashboard/index.html")),
    ("/app.js", SCRIPT, include_str!("../dashboard/app.js")),
    ("/curve.js", SCRIPT, include_str!("../dashboard/curve.js")),
    ("/fleet.js", SCRIPT, include_str!("../dashboard/fleet.js")),
    ("/icon.svg", "image/svg+xml", include_str!("../dashboard/icon.svg")),
    ("/page.js", SCRIPT, include_str!("../dashboard/page.js")),
    ("/past.js", SCRIPT, include_str!("../dashboard/past.js")),
    ("/run.js", SCRIPT, include_str!("../dashboard/run.js")),
    ("/style.css", STYLE, include_str!("../dashboard/style.css")),
    ("/vendor/uPlot.iife.min.js", SCRIPT, include_str!("../dashboard/vendor/uPlot.iife.min.js")),
    ("/vendor/uPlot.min.css", STYLE, include_str!("../dashboard/vendor/uPlot.min.css")),
    ("/vendor/uPlot.LICENSE", "text/plain; charset=utf-8", include_str!("../dashboard/vendor/uPlot.LICENSE")),
];

/// True for a file of the page. These are public; the data that they load needs a login.
pub(super) fn is_file(path: &str) -> bool {
    FILES.iter().any(|(file, ..)| *file == path)
}

/// Routes of the page.
pub(super) fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    FILES.iter().fold(Router::new(), |router, (path, kind, text)| {
        let headers: [(HeaderName, &'static str); 4] = [
            (header::CONTENT_TYPE, kind),
            // After an upgrade the old page must not stay.
            (header::CACHE_CONTROL, "no-cache"),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        router.route(path, get(move || async move { (headers, *text) }))
    })
}
