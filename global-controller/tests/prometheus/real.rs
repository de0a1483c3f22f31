//! Tests against real Prometheus servers.

use std::path::Path;
use std::time::Duration;

use e2e::assets::{Assets, Tool};
use e2e::harness::{TestDir, wait_for};
use e2e::pki::CertificateAuthority;
use e2e::progress::Progress;
use e2e::prometheus::{Prometheus, PrometheusSetup};
use global_controller::analysis::{Labels, QueryFailure, QueryOutput};
use global_controller::{Credentials, ServerTls, SourceConfig, Username};
use tokio::time::Instant;

use super::common::{TIMEOUT, config, expect_failure, run_query, sources, values};

/// The bcrypt hash of "open sesame", with a low cost factor.
const PASSWORD_HASH: &str = "$2b$05$abcdefghijklmnopqrstuupx2xBUC4954936wVIjyyPHmUBFu0wCW";

async fn start_prometheus(dir: &Path, web: Option<&str>) -> Prometheus {
    let assets = Assets::ensure(&[Tool::Prometheus], &Progress::stderr()).await.unwrap();
    let setup = PrometheusSetup { dir: &dir.join("prometheus"), logs: dir, targets: &[], web };
    let prometheus = Prometheus::prepare(&assets, &setup).unwrap();
    prometheus.part().start().await.unwrap();
    prometheus
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_27_results_are_plain_values_and_nan_is_preserved() {
    let dir = TestDir::new("results").unwrap();
    let prometheus = start_prometheus(dir.path(), None).await;
    let sources = sources(config(prometheus.url()));

    assert_eq!(run_query(&sources, "vector(2) / 8").await, QueryOutput::Vector(vec![(Labels::new(), 0.25)]));
    assert_eq!(run_query(&sources, "1 + 1").await, QueryOutput::Scalar(2.0));
    assert_eq!(run_query(&sources, "no_such_series").await, QueryOutput::Vector(Vec::new()));
    assert!(values(&run_query(&sources, "vector(0) / 0").await)[0].is_nan());
    assert_eq!(values(&run_query(&sources, "vector(1) / 0").await), [f64::INFINITY]);
    assert_eq!(values(&run_query(&sources, "vector(-1) / 0").await), [f64::NEG_INFINITY]);
    assert!(matches!(run_query(&sources, "0 / 0").await, QueryOutput::Scalar(value) if value.is_nan()));

    let multi_series_query =
        r#"label_replace(vector(1), "cluster", "b", "", "") or label_replace(vector(2), "cluster", "a", "", "")"#;
    let labels_of = |cluster: &str| Labels::from([("cluster".to_owned(), cluster.to_owned())]);
    assert_eq!(
        run_query(&sources, multi_series_query).await,
        QueryOutput::Vector(vec![(labels_of("a"), 2.0), (labels_of("b"), 1.0)])
    );

    // The evaluation time is the caller's, to the millisecond.
    assert_eq!(run_query(&sources, "time()").await, QueryOutput::Scalar(1_700_000_000.25));
    prometheus.part().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_27_invalid_query_fails_with_the_servers_message() {
    let dir = TestDir::new("queries").unwrap();
    let prometheus = start_prometheus(dir.path(), None).await;
    let sources = sources(config(prometheus.url()));

    let QueryFailure::BadQuery(message) = expect_failure(&sources, "rate(").await else { panic!() };
    assert!(message.contains("parse error"), "{message}");
    let many_to_many_query = r#"vector(1) * on() (vector(1) or label_replace(vector(2), "a", "b", "", ""))"#;
    let QueryFailure::BadQuery(message) = expect_failure(&sources, many_to_many_query).await else { panic!() };
    assert!(message.contains("many-to-many") || message.contains("multiple matches"), "{message}");
    assert!(matches!(expect_failure(&sources, "up[5m]").await, QueryFailure::BadQuery(_)));
    for _ in 0..20 {
        assert!(matches!(expect_failure(&sources, "rate(").await, QueryFailure::BadQuery(_)));
    }
    assert_eq!(run_query(&sources, "1").await, QueryOutput::Scalar(1.0));

    // Fifty copies of a 100,000-character label.
    let long_label_query = format!(r#"label_replace(vector(1), "a", "{}", "", "")"#, "x".repeat(100_000));
    let joined = format!(r#"label_join({long_label_query}, "b", "",{})"#, vec![r#""a""#; 50].join(","));
    assert!(matches!(expect_failure(&sources, &joined).await, QueryFailure::TooLarge { .. }));
    let wrong_path = super::common::sources(config(&format!("{}/elsewhere", prometheus.url())));
    assert!(matches!(expect_failure(&wrong_path, "1").await, QueryFailure::Http { status: 404, .. }));
    prometheus.part().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_27_queries_fail_during_an_outage_and_succeed_after_it() {
    let dir = TestDir::new("outage").unwrap();
    let prometheus = start_prometheus(dir.path(), None).await;
    let sources = sources(config(prometheus.url()));
    assert_eq!(run_query(&sources, "1").await, QueryOutput::Scalar(1.0));

    prometheus.part().stop().await;
    for attempt in 0..5 {
        let failure = expect_failure(&sources, "1").await;
        let QueryFailure::Unreachable(message) = &failure else { panic!("{failure:?}") };
        // The first query may reuse the old connection and find it closed.
        let causes: &[&str] = if attempt == 0 { &["refused", "closed", "reset", "broken pipe"] } else { &["refused"] };
        assert!(causes.iter().any(|cause| message.to_lowercase().contains(cause)), "{message}");
    }

    prometheus.part().start().await.unwrap();
    wait_for("a query to succeed", TIMEOUT, || async {
        let result = run_query(&sources, "1").await;
        Ok(if result == QueryOutput::Scalar(1.0) { Ok(()) } else { Err(format!("{result:?}")) })
    })
    .await
    .unwrap();
    prometheus.part().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_27_slow_query_times_out_without_affecting_others() {
    let dir = TestDir::new("slow").unwrap();
    let prometheus = start_prometheus(dir.path(), None).await;
    let short_timeout = SourceConfig { timeout: Duration::from_secs(1), ..config(prometheus.url()) };
    let sources = sources(short_timeout);
    // Half a million steps of a thousand sums each, about a minute of work.
    let heavy_query = format!("sum_over_time(({})[500s:1ms])", vec!["vector(time())"; 1000].join("+"));
    for _ in 0..6 {
        let started = Instant::now();
        let failure = expect_failure(&sources, &heavy_query).await;
        assert_eq!(failure, QueryFailure::Timeout);
        assert!(started.elapsed() < Duration::from_secs(3), "{:?}", started.elapsed());
    }
    assert_eq!(run_query(&sources, "1").await, QueryOutput::Scalar(1.0));
    prometheus.part().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_46_certificates_and_passwords_are_verified_on_both_sides() {
    let dir = TestDir::new("protected").unwrap();
    let ca = CertificateAuthority::new("prometheus").unwrap();
    let tls = dir.path().join("tls");
    ca.write(&ca.issue("test", "prometheus").unwrap(), &tls).unwrap();
    let file = |name: &str| tls.join(name);
    let web = format!(
        "tls_server_config: {{cert_file: {}, key_file: {}, client_ca_file: {}, client_auth_type: \
         RequireAndVerifyClientCert}}\nbasic_auth_users: {{aladdin: \"{PASSWORD_HASH}\"}}\n",
        file("tls.crt").display(),
        file("tls.key").display(),
        file("ca.crt").display()
    );
    let prometheus = start_prometheus(dir.path(), Some(&web)).await;
    let password = dir.path().join("password");
    std::fs::write(&password, "open sesame\n").unwrap();
    let identity = Some((file("tls.crt"), file("tls.key")));
    let valid_config = SourceConfig {
        tls: ServerTls { ca: Some(file("ca.crt")), client_certificate: identity.clone() },
        credentials: Credentials::Basic { user: Username::Name("aladdin".into()), password: password.clone() },
        ..config(prometheus.url())
    };
    let valid_sources = sources(valid_config.clone());
    wait_for("the protected Prometheus", TIMEOUT, || async {
        let result = run_query(&valid_sources, "1").await;
        Ok(if result == QueryOutput::Scalar(1.0) { Ok(()) } else { Err(format!("{result:?}")) })
    })
    .await
    .unwrap();

    // An untrusted CA, a missing client certificate and a missing password each fail.
    let tls = ServerTls { ca: None, client_certificate: identity };
    let rejected = expect_failure(&sources(SourceConfig { tls, ..valid_config.clone() }), "1").await;
    let QueryFailure::Unreachable(message) = rejected else { panic!("{rejected:?}") };
    assert!(message.contains("certificate"), "{message}");
    let tls = ServerTls { ca: valid_config.tls.ca.clone(), client_certificate: None };
    assert!(matches!(
        expect_failure(&sources(SourceConfig { tls, ..valid_config.clone() }), "1").await,
        QueryFailure::Unreachable(_)
    ));
    let anonymous = SourceConfig { credentials: Credentials::None, ..valid_config.clone() };
    assert!(matches!(expect_failure(&sources(anonymous), "1").await, QueryFailure::Http { status: 401, .. }));

    // After a rejection, the password file is reread immediately.
    std::fs::write(&password, "open barley").unwrap();
    let rotated = sources(valid_config);
    let rejected = expect_failure(&rotated, "1").await;
    assert!(matches!(rejected, QueryFailure::Http { status: 401, .. }), "{rejected:?}");
    assert!(!rejected.to_string().contains("barley"));
    std::fs::write(&password, "open sesame").unwrap();
    assert_eq!(run_query(&rotated, "1").await, QueryOutput::Scalar(1.0));
    prometheus.part().stop().await;
}
