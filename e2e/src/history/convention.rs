//! The series with which a pod reports its requests.

/// An instrumentation that the default gate knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Convention {
    /// The histogram `http_request_duration_seconds`, by `code`.
    Prometheus,
    /// Spring Boot's `http_server_requests_seconds`, by `status`.
    Micrometer,
    /// Metrics that are pushed with OTLP. They have the labels `k8s_namespace_name` and `k8s_pod_name`, and no `up`.
    OpenTelemetry,
    /// `grpc_server_handled_total`, and a histogram without the status.
    Grpc,
    /// The metrics of Istio's sidecar, in milliseconds.
    Istio,
}

/// The counters of a pod.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) successes: f64,
    pub(super) errors: f64,
    /// The sum of the durations of the successes.
    pub(super) success_millis: f64,
}

impl Totals {
    fn error_millis(&self) -> f64 {
        self.errors * 10.0
    }
}

/// One series of a pod.
pub(super) struct Series {
    pub(super) metric: String,
    /// The labels other than those of the pod, each after a comma.
    pub(super) labels: String,
    pub(super) value: fn(&Totals) -> f64,
}

impl Series {
    fn new(metric: &str, labels: &str, value: fn(&Totals) -> f64) -> Self {
        Self { metric: metric.to_owned(), labels: labels.to_owned(), value }
    }

    /// Returns a series whose value is always 1.
    pub(super) fn info(metric: &str, labels: &str) -> Self {
        Self::new(metric, labels, |_| 1.0)
    }
}

impl Convention {
    /// Returns the labels of the namespace and the pod.
    pub(super) fn pod_labels(self) -> [&'static str; 2] {
        if self == Self::OpenTelemetry { ["k8s_namespace_name", "k8s_pod_name"] } else { ["namespace", "pod"] }
    }

    pub(super) fn list_series(self) -> Vec<Series> {
        let mut series = match self {
            Self::Prometheus => list_http_series("http_request_duration_seconds", "code"),
            Self::Micrometer => list_http_series("http_server_requests_seconds", "status"),
            Self::OpenTelemetry => {
                return list_http_series("http_server_request_duration_seconds", "http_response_status_code");
            }
            Self::Grpc => list_grpc_series(),
            Self::Istio => list_istio_series(),
        };
        series.push(Series::info("up", ""));
        series
    }
}

fn list_http_series(histogram: &str, status: &str) -> Vec<Series> {
    let [count, sum] = ["count", "sum"].map(|suffix| format!("{histogram}_{suffix}"));
    let [good, bad] = [200, 500].map(|code| format!(r#",{status}="{code}""#));
    vec![
        Series::new(&count, &good, |totals| totals.successes),
        Series::new(&count, &bad, |totals| totals.errors),
        Series::new(&sum, &good, |totals| totals.success_millis / 1000.0),
        Series::new(&sum, &bad, |totals| totals.error_millis() / 1000.0),
    ]
}

fn list_grpc_series() -> Vec<Series> {
    let call = r#",grpc_type="unary",grpc_service="shop.Shop",grpc_method="Get""#;
    let [good, bad] = ["OK", "Internal"].map(|code| format!(r#"{call},grpc_code="{code}""#));
    vec![
        Series::new("grpc_server_handled_total", &good, |totals| totals.successes),
        Series::new("grpc_server_handled_total", &bad, |totals| totals.errors),
        Series::new("grpc_server_handling_seconds_count", call, |totals| totals.successes + totals.errors),
        Series::new("grpc_server_handling_seconds_sum", call, |totals| {
            (totals.success_millis + totals.error_millis()) / 1000.0
        }),
    ]
}

fn list_istio_series() -> Vec<Series> {
    let [good, bad] = [200, 500].map(|code| format!(r#",reporter="destination",response_code="{code}""#));
    vec![
        Series::new("istio_requests_total", &good, |totals| totals.successes),
        Series::new("istio_requests_total", &bad, |totals| totals.errors),
        Series::new("istio_request_duration_milliseconds_count", &good, |totals| totals.successes),
        Series::new("istio_request_duration_milliseconds_count", &bad, |totals| totals.errors),
        Series::new("istio_request_duration_milliseconds_sum", &good, |totals| totals.success_millis),
        Series::new("istio_request_duration_milliseconds_sum", &bad, Totals::error_millis),
    ]
}
