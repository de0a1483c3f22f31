//! The client middleware that checks each response before the Kubernetes client buffers and parses it.

use std::task::{Context, Poll};

use axum::BoxError;
use axum::body::{Body, BodyDataStream, Bytes, HttpBody};
use axum::http::{Request, Response, Uri};
use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use tower::{Layer, Service};

use super::{
    BUFFER_COPIES, LimitError, MAX_PARSED_BYTES, MAX_PROXIED_BYTES, MAX_RESPONSE_BYTES, count_request, report,
    reserve_buffer, reserve_parsed,
};

/// The length at which the body of an error response is cut. The status code is kept. Only a validation error that
/// quotes a large object is longer.
const MAX_ERROR_BYTES: usize = 256 * 1024;
/// The memory that an object in an array can take as a Rust struct, however few fields the JSON sets. `{}` becomes a
/// `Pod` or a `Volume` of up to this size.
pub(super) const STRUCT_BYTES: usize = 4 * 1024;
/// The APIs of the types that are that large.
const LARGE_STRUCT_APIS: [&str; 3] = ["/api/v1/", "/apis/apps/", "/apis/batch/"];
/// The same for all other APIs, where only metadata and conditions are structs. With this size, an assignment with any
/// payload of 192 KiB stays within the limit for a response.
const SMALL_STRUCT_BYTES: usize = 256;

/// Applies the limits to all responses of a client. It must be outside any decompression layer.
#[derive(Clone, Copy, Debug)]
pub struct LimitLayer;

impl<S> Layer<S> for LimitLayer {
    type Service = LimitService<S>;

    fn layer(&self, inner: S) -> Self::Service {
        LimitService(inner)
    }
}

/// The service that [`LimitLayer`] creates.
#[derive(Clone, Debug)]
pub struct LimitService<S>(S);

impl<S, RequestBody, ResponseBody> Service<Request<RequestBody>> for LimitService<S>
where
    S: Service<Request<RequestBody>, Response = Response<ResponseBody>>,
    S::Future: Send + 'static,
    S::Error: Into<BoxError>,
    ResponseBody: HttpBody<Data = Bytes> + Send + 'static,
    ResponseBody::Error: Into<BoxError>,
{
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.0.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, request: Request<RequestBody>) -> Self::Future {
        let uri = request.uri().clone();
        let is_proxied = request.extensions().get::<kubeconfig::ProxiedRequest>().is_some();
        let response = self.0.call(request);
        // The client calls this function in a background task, but the requesting task polls the future and the body.
        // Only they see that task's scope.
        Box::pin(async move {
            count_request(parameter(&uri, "continue").is_some()).map_err(|exceeded| fail(&uri, exceeded))?;
            let (parts, body) = response.await.map_err(Into::into)?.into_parts();
            let chunks = Body::new(body).into_data_stream();
            let is_error = parts.status.is_client_error() || parts.status.is_server_error();
            let body = if is_proxied {
                Body::from(read_proxied_body(chunks).await?)
            } else if !is_error && parameter(&uri, "watch").is_some() {
                limit_events(uri, chunks)
            } else {
                Body::from(read_body(&uri, chunks, is_error).await?)
            };
            Ok(Response::from_parts(parts, body))
        })
    }
}

/// Reads a complete body within the limits.
async fn read_body(uri: &Uri, mut chunks: BodyDataStream, is_error: bool) -> Result<Vec<u8>, BoxError> {
    let mut body = Vec::new();
    while let Some(chunk) = chunks.next().await {
        let mut chunk = chunk.map_err(axum::Error::into_inner)?;
        if is_error {
            chunk.truncate(MAX_ERROR_BYTES - body.len());
        }
        append(&mut body, &chunk).map_err(|exceeded| fail(uri, exceeded))?;
        if is_error && body.len() == MAX_ERROR_BYTES {
            // The cut can split a character.
            body.truncate(std::str::from_utf8(&body).map_or_else(|error| error.valid_up_to(), str::len));
            break;
        }
    }
    check_parsed_size(uri, &body).and_then(reserve_parsed).map_err(|exceeded| fail(uri, exceeded))?;
    Ok(body)
}

/// Reads the response of a Service. A tenant controls it, so an excess is not reported as a problem of the member.
async fn read_proxied_body(mut chunks: BodyDataStream) -> Result<Vec<u8>, BoxError> {
    let mut body = Vec::new();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(axum::Error::into_inner)?;
        if body.len() + chunk.len() > MAX_PROXIED_BYTES {
            return Err(LimitError::ProxiedLength.into());
        }
        append(&mut body, &chunk)?;
    }
    Ok(body)
}

/// Passes on only complete watch events, one per line.
///
/// An event that is too large to parse is dropped, because the watch would otherwise fail at that event forever. A line
/// that is longer than any object ends the watch.
fn limit_events(uri: Uri, chunks: BodyDataStream) -> Body {
    let mut line = Vec::new();
    let final_newline = stream::iter([Ok(Bytes::from_static(b"\n"))]);
    Body::from_stream(chunks.chain(final_newline).map(move |chunk| -> Result<Vec<u8>, BoxError> {
        let mut events = Vec::new();
        for part in chunk.map_err(axum::Error::into_inner)?.split_inclusive(|byte| *byte == b'\n') {
            append(&mut line, part).map_err(|exceeded| fail(&uri, exceeded))?;
            if !line.ends_with(b"\n") {
                continue;
            }
            let event = std::mem::take(&mut line);
            match check_parsed_size(&uri, &event) {
                Ok(_) => events.extend(event),
                Err(exceeded) => {
                    tracing::warn!(path = uri.path(), error = %exceeded, "dropped a watch event");
                    report(uri.path(), exceeded);
                }
            }
        }
        Ok(events)
    }))
}

fn append(buffer: &mut Vec<u8>, bytes: &[u8]) -> Result<(), LimitError> {
    let length = buffer.len() + bytes.len();
    if length > MAX_RESPONSE_BYTES {
        return Err(LimitError::Length);
    }
    reserve_buffer(bytes.len() * BUFFER_COPIES, length * BUFFER_COPIES)?;
    buffer.extend_from_slice(bytes);
    Ok(())
}

/// Returns an upper estimate of the memory that JSON takes as a `Value` or as a Kubernetes type, in bytes.
fn check_parsed_size(uri: &Uri, json: &[u8]) -> Result<usize, LimitError> {
    let has_large_structs = LARGE_STRUCT_APIS.iter().any(|prefix| uri.path().starts_with(prefix));
    let struct_bytes = if has_large_structs { STRUCT_BYTES } else { SMALL_STRUCT_BYTES };
    let size = crds::parsed_size(json).saturating_add(count_objects_in_arrays(json).saturating_mul(struct_bytes));
    if size > MAX_PARSED_BYTES { Err(LimitError::ParsedSize) } else { Ok(size) }
}

/// Counts the objects that follow `[` or `,` outside strings.
fn count_objects_in_arrays(json: &[u8]) -> usize {
    let mut count = 0;
    let mut previous = b' ';
    let mut in_string = false;
    let mut bytes = json.iter().copied();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' if in_string => drop(bytes.next()),
            b'"' => in_string = !in_string,
            b'{' if !in_string && matches!(previous, b'[' | b',') => count += 1,
            _ => {}
        }
        if !byte.is_ascii_whitespace() {
            previous = byte;
        }
    }
    count
}

/// Reports a violation and converts it to a client error. A page of several objects is not reported, because the caller
/// retries with a smaller page.
fn fail(uri: &Uri, exceeded: LimitError) -> BoxError {
    let can_shrink = exceeded.is_per_response() && parameter(uri, "limit").is_some_and(|limit| limit != "1");
    if !can_shrink {
        report(uri.path(), exceeded);
    }
    exceeded.into()
}

fn parameter<'a>(uri: &'a Uri, name: &str) -> Option<&'a str> {
    uri.query()?.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}
