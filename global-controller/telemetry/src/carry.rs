//! The context of a trace on its way to other programs, as the W3C has it: `traceparent`.

use http::{HeaderMap, HeaderName, HeaderValue, Request};
use opentelemetry::Context;
use opentelemetry::trace::TraceContextExt as _;
use tower::util::MapRequestLayer;

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// The header for a request that is made now; none outside of spans that are sent.
pub fn headers() -> HeaderMap {
    let context = Context::current();
    let span = context.span();
    let span = span.span_context();
    if !span.is_valid() {
        return HeaderMap::new();
    }
    let value = format!("00-{}-{}-{:02x}", span.trace_id(), span.span_id(), span.trace_flags().to_u8());
    HeaderValue::from_str(&value).map(|value| (TRACEPARENT, value)).into_iter().collect()
}

/// The layer that adds the context to each request of a client.
pub fn carry<B>() -> MapRequestLayer<fn(Request<B>) -> Request<B>> {
    MapRequestLayer::new(|mut request| {
        request.headers_mut().extend(headers());
        request
    })
}
