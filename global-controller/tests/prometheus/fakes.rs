//! Tests against fake servers, for behavior that a real Prometheus cannot be made to show.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use global_controller::analysis::{QueryFailure, QueryOutput};
use global_controller::config::HeaderSource;
use global_controller::{Credentials, Headers, SourceConfig};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::common::{TIMEOUT, config, expect_failure, run_query, sources};

/// A valid Prometheus response with the scalar 1.
const SCALAR_ONE: &str = r#"{"status":"success","data":{"resultType":"scalar","result":[1,"1"]}}"#;

/// Starts a loopback server that serves every request with `handler`, for the lifetime of the runtime.
async fn start_fake_server<F, Fut>(handler: F) -> String
where
    F: Fn(Request) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = Response> + Send,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(handler)).await });
    address
}

fn json(text: impl Into<String>) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], text.into()).into_response()
}

#[tokio::test]
async fn rule_27_unresponsive_server_times_out() {
    // The kernel accepts connections, but nothing reads from them.
    let unresponsive = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    unresponsive.set_nonblocking(true).unwrap();
    let address = format!("http://{}", unresponsive.local_addr().unwrap());
    // Each attempt opens a connection, which stays in the backlog until it is counted.
    let new_attempts = || std::iter::from_fn(|| unresponsive.accept().ok()).count();
    let long_timeout = sources(SourceConfig { timeout: Duration::from_hours(1), retries: 1, ..config(&address) });
    let sources = sources(SourceConfig { timeout: Duration::from_secs(1), retries: 1, ..config(&address) });
    let started = Instant::now();
    assert_eq!(expect_failure(&sources, "1").await, QueryFailure::Timeout);
    assert!(started.elapsed() >= Duration::from_secs(2), "two attempts took {:?}", started.elapsed());
    assert_eq!(new_attempts(), 2);

    // The caller's deadline takes precedence over timeouts and retries.
    for sources in [&sources, &long_timeout] {
        let query = sources.query("central", "", "1", 0, Instant::now() + Duration::from_millis(500));
        assert_eq!(timeout(TIMEOUT, query).await.unwrap(), QueryOutput::Failed(QueryFailure::Timeout));
        assert!(new_attempts() <= 1, "the query was retried after its deadline");
    }
}

#[tokio::test]
async fn transient_server_error_is_retried() {
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&requests);
    let address = start_fake_server(move |_| {
        let number = counter.fetch_add(1, Ordering::Relaxed);
        async move { if number < 2 { StatusCode::SERVICE_UNAVAILABLE.into_response() } else { json(SCALAR_ONE) } }
    })
    .await;
    let two_retries = sources(SourceConfig { retries: 2, ..config(&address) });
    assert_eq!(run_query(&two_retries, "1").await, QueryOutput::Scalar(1.0));
    assert_eq!(requests.load(Ordering::Relaxed), 3);

    requests.store(0, Ordering::Relaxed);
    let one_retry = sources(SourceConfig { retries: 1, ..config(&address) });
    assert!(matches!(expect_failure(&one_retry, "1").await, QueryFailure::Http { status: 503, .. }));
}

#[tokio::test]
async fn credentials_are_sent_and_a_rejection_is_not_retried() {
    let dir = tempfile::tempdir().unwrap();
    let token = dir.path().join("token");
    std::fs::write(&token, "hunter2\n").unwrap();
    let received_headers: Arc<Mutex<Vec<HeaderMap>>> = Arc::default();
    let recorded = Arc::clone(&received_headers);
    let address = start_fake_server(move |request: Request| {
        recorded.lock().unwrap().push(request.headers().clone());
        async { (StatusCode::UNAUTHORIZED, "no").into_response() }
    })
    .await;
    let headers = Headers([("X-Scope-OrgID".to_owned(), HeaderSource::Literal("shop".to_owned()))].into());
    let config = SourceConfig { credentials: Credentials::BearerFile(token), headers, retries: 5, ..config(&address) };
    let failure = expect_failure(&sources(config), "1").await;
    assert!(matches!(failure, QueryFailure::Http { status: 401, .. }), "{failure:?}");
    let received_headers = received_headers.lock().unwrap();
    assert_eq!(received_headers.len(), 1);
    assert_eq!(received_headers[0]["authorization"], "Bearer hunter2");
    assert_eq!(received_headers[0]["x-scope-orgid"], "shop");
}

#[tokio::test]
async fn rule_46_redirects_are_not_followed() {
    let redirected_requests = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&redirected_requests);
    let other = start_fake_server(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        async { json(SCALAR_ONE) }
    })
    .await;
    let address = start_fake_server(move |_| {
        let location = format!("{other}/api/v1/query");
        async move { (StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, location)]).into_response() }
    })
    .await;
    let failure = expect_failure(&sources(config(&address)), "1").await;
    assert!(matches!(failure, QueryFailure::Http { status: 307, .. }), "{failure:?}");
    assert_eq!(redirected_requests.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn query_falls_back_to_get() {
    let address = start_fake_server(|request: Request| async move {
        let query = request.uri().query().unwrap_or_default().to_owned();
        match *request.method() {
            Method::GET if query.contains("query=up") && query.contains("time=1700000000.250") => json(SCALAR_ONE),
            Method::GET => StatusCode::BAD_REQUEST.into_response(),
            _ => StatusCode::METHOD_NOT_ALLOWED.into_response(),
        }
    })
    .await;
    assert_eq!(run_query(&sources(config(&address)), "up").await, QueryOutput::Scalar(1.0));
}

#[tokio::test]
async fn login_page_is_invalid_and_oversized_body_is_rejected() {
    let address = start_fake_server(|_| async { "<html>log in</html>".into_response() }).await;
    assert!(matches!(expect_failure(&sources(config(&address)), "1").await, QueryFailure::InvalidResponse(_)));
    let address = start_fake_server(|_| async { json("x".repeat(5 * 1024 * 1024)) }).await;
    assert!(matches!(expect_failure(&sources(config(&address)), "1").await, QueryFailure::TooLarge { .. }));
}

#[tokio::test(flavor = "multi_thread")]
async fn tenant_gets_half_of_the_concurrent_queries() {
    // The server holds every request until `released` is set.
    let (in_flight, released) = (watch::Sender::new(0), watch::Sender::new(false));
    let max_in_flight = Arc::new(AtomicUsize::new(0));
    let server = (in_flight.clone(), released.subscribe(), Arc::clone(&max_in_flight));
    let address = start_fake_server(move |_| {
        let (in_flight, mut released, max_in_flight) = server.clone();
        async move {
            in_flight.send_modify(|count| {
                *count += 1;
                max_in_flight.fetch_max(*count, Ordering::SeqCst);
            });
            released.wait_for(|released| *released).await.unwrap();
            in_flight.send_modify(|count| *count -= 1);
            json(SCALAR_ONE)
        }
    })
    .await;
    let sources = sources(SourceConfig { max_concurrent: 6, timeout: TIMEOUT, ..config(&address) });
    let queries = futures::future::join_all((0..12).map(|_| run_query(&sources, "1")));
    let late_query = async {
        timeout(TIMEOUT, in_flight.subscribe().wait_for(|count| *count >= 3)).await.unwrap().unwrap();
        // All permits are held until the release, so this query cannot get one, however long it is delayed.
        let result = sources.query("central", "", "1", 0, Instant::now() + Duration::from_millis(20)).await;
        released.send_replace(true);
        result
    };
    let (results, late_result) = tokio::join!(queries, late_query);
    assert_eq!(late_result, QueryOutput::Failed(QueryFailure::Busy));
    assert!(results.iter().all(|result| *result == QueryOutput::Scalar(1.0)), "{results:?}");
    assert_eq!(max_in_flight.load(Ordering::SeqCst), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_27_slow_tenants_do_not_block_another() {
    let in_flight = watch::Sender::new(0);
    let counter = in_flight.clone();
    let address = start_fake_server(move |request: Request| {
        let in_flight = counter.clone();
        async move {
            let body = axum::body::to_bytes(request.into_body(), 4096).await.unwrap();
            if String::from_utf8_lossy(&body).contains("slow") {
                in_flight.send_modify(|count| *count += 1);
                std::future::pending::<()>().await;
            }
            json(SCALAR_ONE)
        }
    })
    .await;
    let hour = Duration::from_hours(1);
    let sources = sources(SourceConfig { max_concurrent: 8, timeout: hour, ..config(&address) });
    let slow = ["a", "b", "c"]
        .repeat(8)
        .into_iter()
        .map(|tenant| sources.query("central", tenant, "slow", 0, Instant::now() + hour));
    let other = async {
        timeout(TIMEOUT, in_flight.subscribe().wait_for(|count| *count >= 8)).await.unwrap().unwrap();
        run_query(&sources, "1").await
    };
    tokio::select! {
        results = futures::future::join_all(slow) => panic!("{results:?}"),
        result = other => assert_eq!(result, QueryOutput::Scalar(1.0)),
    }
}
