//! The metric and label names of known instrumentations. To support another one, add a row, and add its `/metrics` output
//! to `global-controller/tests/prometheus/instrumentations`.

use crds::MetricConvention::{self, Grpc, Istio, Linkerd, Micrometer, OpenTelemetry, Prometheus};
use crds::RequestOutcome::{self, ClientError, Redirect, ServerError, Success, Unanswered};

use crate::gate::queries::labels::quote_label;

/// How one kind of instrumentation counts and times requests.
#[derive(Clone, Copy)]
pub(in crate::gate::queries) struct Row {
    pub convention: MetricConvention,
    pub counter: &'static str,
    /// The histogram or summary of the durations, without `_sum` or `_count`.
    pub histogram: &'static str,
    pub status: Status,
    /// Matchers that exclude probes and scrapes, which succeed even if no user reaches the workload.
    pub ignored: &'static str,
    /// Whether queries use this row of the convention until they have found a workload's series.
    pub is_most_common: bool,
}

/// The label that has the outcome of a request.
#[derive(Clone, Copy)]
pub(in crate::gate::queries) enum Status {
    /// An HTTP status code, or a class such as `5xx`.
    Http(&'static str),
    /// An HTTP status code that is absent if none was sent, and the label with the type of an exception.
    OptionalHttp(&'static str, &'static str),
    /// The name or the number of a gRPC status code.
    Grpc(&'static str),
    /// An HTTP status code, and a gRPC status that is reported with HTTP 200.
    IstioResponse,
    LinkerdClassification,
}

/// The server errors in OpenTelemetry's RPC conventions.
const GRPC_SERVER_ERRORS: &str =
    "(?i)2|4|12|13|14|15|unknown|deadline_?exceeded|unimplemented|internal|unavailable|data_?loss";
/// The status of a call whose client has given up, as at its deadline.
const GRPC_CANCELED: &str = "(?i)1|cancell?ed";
/// The types of streaming calls, such as `server_stream` in `grpc_type`, and `BIDI_STREAMING` in Micrometer's `methodType`.
const GRPC_STREAMS: &str = "(?i).*stream(ing)?";
const GRPC_OK: &str = r#"=~"(?i)|0|ok""#;
/// 304 confirms the client's copy, and is a success.
const REDIRECTS: &str = "30[0-35-9]|3xx";
/// The values of `error.type` that name an exception. Libraries also repeat the status code there.
const EXCEPTION: &str = "[^0-9].*";

const HTTP_PROBES: &str = concat!(
    r#"handler!~"/?(healthz?|livez|readyz?|metrics)/?","#,
    r#"path!~"/?(healthz?|livez|readyz?|metrics)/?","#,
    r#"route!~"/?(healthz?|livez|readyz?|metrics)/?""#
);
/// Adds the `endpoint` label of prometheus-net, chi and axum. Prometheus Operator renames it to `exported_endpoint` and sets
/// `endpoint` to the name of the scraped port. That name is often `metrics`, so `endpoint` must match only with a slash.
const ENDPOINT_PROBES: &str = concat!(
    r#"handler!~"/?(healthz?|livez|readyz?|metrics)/?","#,
    r#"path!~"/?(healthz?|livez|readyz?|metrics)/?","#,
    r#"route!~"/?(healthz?|livez|readyz?|metrics)/?","#,
    r#"endpoint!~"(GET )?/(healthz?|livez|readyz?|metrics)/?","#,
    r#"exported_endpoint!~"(GET )?/?(healthz?|livez|readyz?|metrics)/?""#
);
const URL_PROBES: &str = r#"url!~"/(healthz?|livez|readyz?|metrics)/?""#;
const STARLETTE_PROBES: &str = r#"path_template!~"/(healthz?|livez|readyz?|metrics)/?""#;
const RAILS_PROBES: &str = r#"controller!~"(.*/)?health(_checks?)?""#;
const DJANGO_PROBES: &str = r#"view!~"prometheus-django-metrics|(.*[.:])?(health.*|livez|readyz?)""#;
const OTEL_PROBES: &str =
    r#"http_route!~"/(healthz?|livez|readyz?|metrics)/?",http_target!~"/(healthz?|livez|readyz?|metrics)/?""#;
const DOTTED_PROBES: &str =
    r#""http.route"!~"/(healthz?|livez|readyz?|metrics)/?","http.target"!~"/(healthz?|livez|readyz?|metrics)/?""#;
const DOTTED_CALL_PROBES: &str = r#""rpc.method"!~"/?grpc.health.v1.Health/.*""#;
const DOTTED_RPC_PROBES: &str = r#""rpc.service"!="grpc.health.v1.Health""#;
const MICROMETER_PROBES: &str = r#"uri!~"/actuator.*|/q/(health|metrics).*|/(healthz?|livez|readyz?|metrics)""#;
const MICROMETER_CALL_PROBES: &str = r#"service!="grpc.health.v1.Health""#;
const GRPC_PROBES: &str = r#"grpc_service!="grpc.health.v1.Health""#;
const DURATION: &str = "http_request_duration_seconds";
/// The histograms that count in milliseconds, although their names have no unit.
const IMPLICIT_MILLISECONDS: [&str; 6] = [
    "http_server_duration",
    "http_server_requests",
    "http.server.duration",
    "http.server.requests",
    "rpc.server.duration",
    "grpc.server.processing.duration",
];

const fn row(
    convention: MetricConvention,
    counter: &'static str,
    histogram: &'static str,
    status: Status,
    ignored: &'static str,
) -> Row {
    Row { convention, counter, histogram, status, ignored, is_most_common: false }
}

const fn most_common(row: Row) -> Row {
    Row { is_most_common: true, ..row }
}

/// Within a convention, the first row that has series is used. A histogram comes before `http_requests_total`, which
/// has no route in podinfo, and therefore includes probes.
#[rustfmt::skip]
pub(in crate::gate::queries) const ROWS: [Row; 48] = [
    row(Prometheus, "http_request_duration_seconds_count", DURATION, Status::Http("code"), ENDPOINT_PROBES),
    row(Prometheus, "http_request_duration_seconds_count", DURATION, Status::Http("status"), ENDPOINT_PROBES),
    row(Prometheus, "http_request_duration_seconds_count", DURATION, Status::Http("status_code"), ENDPOINT_PROBES),
    row(Prometheus, "http_requests_duration_seconds_count", "http_requests_duration_seconds", Status::Http("status"), ENDPOINT_PROBES),
    most_common(row(Prometheus, "http_requests_total", DURATION, Status::Http("code"), HTTP_PROBES)),
    row(Prometheus, "http_requests_total", DURATION, Status::Http("status"), ENDPOINT_PROBES),
    row(Prometheus, "http_requests_total", DURATION, Status::Http("status_code"), ENDPOINT_PROBES),
    row(Prometheus, "http_requests_total", DURATION, Status::Http("statusCode"), ENDPOINT_PROBES),
    row(Prometheus, "http_requests_total", DURATION, Status::Http("http_status"), ENDPOINT_PROBES),
    row(Prometheus, "http_server_requests_total", "http_server_request_duration_seconds", Status::Http("code"), HTTP_PROBES),
    row(Prometheus, "flask_http_request_duration_seconds_count", "flask_http_request_duration_seconds", Status::Http("status"), HTTP_PROBES),
    row(Prometheus, "starlette_request_duration_seconds_count", "starlette_request_duration_seconds", Status::Http("status_code"), HTTP_PROBES),
    row(Prometheus, "django_http_responses_total_by_status_view_method_total", "django_http_requests_latency_seconds_by_view_method", Status::Http("status"), DJANGO_PROBES),
    row(Prometheus, "starlette_responses_total", "starlette_requests_processing_time_seconds", Status::Http("status_code"), STARLETTE_PROBES),
    row(Prometheus, "echo_requests_total", "echo_request_duration_seconds", Status::Http("code"), URL_PROBES),
    row(Prometheus, "gin_requests_total", "gin_request_duration_seconds", Status::Http("code"), URL_PROBES),
    row(Prometheus, "axum_http_requests_total", "axum_http_requests_duration_seconds", Status::Http("status"), ENDPOINT_PROBES),
    row(Prometheus, "rails_requests_total", "rails_request_duration_seconds", Status::Http("status"), RAILS_PROBES),
    most_common(row(OpenTelemetry, "http_server_request_duration_seconds_count", "http_server_request_duration_seconds", Status::OptionalHttp("http_response_status_code", "error_type"), OTEL_PROBES)),
    row(OpenTelemetry, "http_server_duration_milliseconds_count", "http_server_duration_milliseconds", Status::OptionalHttp("http_status_code", "error_type"), OTEL_PROBES),
    // The JavaScript exporter does not append the unit.
    row(OpenTelemetry, "http_server_request_duration_count", "http_server_request_duration", Status::OptionalHttp("http_response_status_code", "error_type"), OTEL_PROBES),
    row(OpenTelemetry, "http_server_duration_count", "http_server_duration", Status::OptionalHttp("http_status_code", "error_type"), OTEL_PROBES),
    most_common(row(Micrometer, "http_server_requests_seconds_count", "http_server_requests_seconds", Status::Http("status"), MICROMETER_PROBES)),
    // Micrometer's OTLP registry counts in milliseconds. A receiver may not append the unit.
    row(Micrometer, "http_server_requests_milliseconds_count", "http_server_requests_milliseconds", Status::Http("status"), MICROMETER_PROBES),
    row(Micrometer, "http_server_requests_count", "http_server_requests", Status::Http("status"), MICROMETER_PROBES),
    row(Micrometer, "vertx_http_server_response_time_seconds_count", "vertx_http_server_response_time_seconds", Status::Http("code"), HTTP_PROBES),
    // java-grpc-prometheus also sets `grpc_code`, but lacks the histogram of the next row.
    row(Grpc, "grpc_server_handled_total", "grpc_server_handled_latency_seconds", Status::Grpc("code"), GRPC_PROBES),
    most_common(row(Grpc, "grpc_server_handled_total", "grpc_server_handling_seconds", Status::Grpc("grpc_code"), GRPC_PROBES)),
    row(Grpc, "grpc_server_call_duration_seconds_count", "grpc_server_call_duration_seconds", Status::Grpc("grpc_status"), r#"grpc_method!~"grpc.health.v1.Health/.*""#),
    row(Grpc, "rpc_server_call_duration_seconds_count", "rpc_server_call_duration_seconds", Status::Grpc("rpc_response_status_code"), r#"rpc_method!~"/?grpc.health.v1.Health/.*""#),
    row(Grpc, "rpc_server_duration_milliseconds_count", "rpc_server_duration_milliseconds", Status::Grpc("rpc_grpc_status_code"), r#"rpc_service!="grpc.health.v1.Health""#),
    row(Grpc, "grpc_server_processing_duration_seconds_count", "grpc_server_processing_duration_seconds", Status::Grpc("statusCode"), MICROMETER_CALL_PROBES),
    row(Grpc, "grpc_server_processing_duration_milliseconds_count", "grpc_server_processing_duration_milliseconds", Status::Grpc("statusCode"), MICROMETER_CALL_PROBES),
    most_common(row(Istio, "istio_requests_total", "istio_request_duration_milliseconds", Status::IstioResponse, r#"reporter="destination""#)),
    // 4191 is the admin port of the proxy.
    most_common(row(Linkerd, "response_total", "response_latency_ms", Status::LinkerdClassification, r#"direction="inbound",route_name!="probe",target_port!="4191""#)),
    // OTLP without translation. VictoriaMetrics keeps the names as they are, and Prometheus 3 can append the unit.
    row(OpenTelemetry, "http.server.request.duration_count", "http.server.request.duration", Status::OptionalHttp("http.response.status_code", "error.type"), DOTTED_PROBES),
    row(OpenTelemetry, "http.server.request.duration_seconds_count", "http.server.request.duration_seconds", Status::OptionalHttp("http.response.status_code", "error.type"), DOTTED_PROBES),
    row(OpenTelemetry, "http.server.duration_count", "http.server.duration", Status::OptionalHttp("http.status_code", "error.type"), DOTTED_PROBES),
    row(OpenTelemetry, "http.server.duration_milliseconds_count", "http.server.duration_milliseconds", Status::OptionalHttp("http.status_code", "error.type"), DOTTED_PROBES),
    row(Micrometer, "http.server.requests_count", "http.server.requests", Status::Http("status"), MICROMETER_PROBES),
    row(Micrometer, "http.server.requests_milliseconds_count", "http.server.requests_milliseconds", Status::Http("status"), MICROMETER_PROBES),
    row(Micrometer, "http.server.requests_seconds_count", "http.server.requests_seconds", Status::Http("status"), MICROMETER_PROBES),
    row(Grpc, "rpc.server.call.duration_count", "rpc.server.call.duration", Status::Grpc("rpc.response.status_code"), DOTTED_CALL_PROBES),
    row(Grpc, "rpc.server.call.duration_seconds_count", "rpc.server.call.duration_seconds", Status::Grpc("rpc.response.status_code"), DOTTED_CALL_PROBES),
    row(Grpc, "rpc.server.duration_count", "rpc.server.duration", Status::Grpc("rpc.grpc.status_code"), DOTTED_RPC_PROBES),
    row(Grpc, "rpc.server.duration_milliseconds_count", "rpc.server.duration_milliseconds", Status::Grpc("rpc.grpc.status_code"), DOTTED_RPC_PROBES),
    row(Grpc, "grpc.server.processing.duration_count", "grpc.server.processing.duration", Status::Grpc("statusCode"), MICROMETER_CALL_PROBES),
    row(Grpc, "grpc.server.processing.duration_milliseconds_count", "grpc.server.processing.duration_milliseconds", Status::Grpc("statusCode"), MICROMETER_CALL_PROBES),
];

impl Row {
    /// Returns whether the counter is the count of the histogram, which has no series of its own if that is native.
    pub fn counts_with_histogram(&self) -> bool {
        self.counter.strip_suffix("_count") == Some(self.histogram)
    }

    pub fn is_in_milliseconds(&self) -> bool {
        let name = self.histogram;
        name.ends_with("_milliseconds") || name.ends_with("_ms") || IMPLICIT_MILLISECONDS.contains(&name)
    }

    /// Returns whether the row's queries need quoted label names, which Prometheus 2 rejects.
    pub fn is_dotted(&self) -> bool {
        self.counter.contains('.')
    }
}

impl Status {
    pub fn label(self) -> &'static str {
        match self {
            Self::Http(label) | Self::OptionalHttp(label, _) | Self::Grpc(label) => label,
            Self::IstioResponse => "response_code",
            Self::LinkerdClassification => "classification",
        }
    }

    /// Selects the incoming requests that have a status. A series without the label is no evidence of an instrumentation.
    pub fn known(self) -> String {
        match self {
            Self::Http(label) | Self::OptionalHttp(label, _) => format!(r#"{}=~"[1-5]..""#, quote_label(label)),
            Self::Grpc(label) => format!(r#"{}=~".+""#, quote_label(label)),
            Self::IstioResponse => r#"response_code=~"[1-5]..",reporter!="source""#.to_owned(),
            Self::LinkerdClassification => r#"classification=~".+",direction!="outbound""#.to_owned(),
        }
    }

    /// Selects all incoming requests, including those that ended before a status was sent.
    pub fn any(self) -> String {
        match self {
            Self::OptionalHttp(label, _) => format!(r#"{}=~"([1-5]..)?""#, quote_label(label)),
            Self::IstioResponse => r#"response_code=~"0|[1-5]..",reporter!="source""#.to_owned(),
            Self::Http(_) | Self::Grpc(_) | Self::LinkerdClassification => self.known(),
        }
    }

    /// Selects those of [`Self::any`] that have an outcome, or a better one. It must agree with [`Self::outcomes`].
    ///
    /// [`Redirect`] also selects a histogram that lacks the label, unless the status is optional.
    pub fn up_to(self, worst: RequestOutcome) -> String {
        let label = quote_label(self.label());
        let (http, grpc) = match worst {
            ServerError => return String::new(),
            Unanswered => ("5..".to_owned(), format!(r#"!~"{GRPC_SERVER_ERRORS}""#)),
            ClientError => ("499|5..".to_owned(), format!(r#"!~"{GRPC_SERVER_ERRORS}|{GRPC_CANCELED}""#)),
            Redirect => ("[45]..".to_owned(), GRPC_OK.to_owned()),
            Success => (format!("{REDIRECTS}|[45].."), GRPC_OK.to_owned()),
        };
        match self {
            // An empty value matches a series without the label.
            Self::OptionalHttp(_, error) if worst < Unanswered => {
                format!(r#",{label}!~"{http}|",{}!~"{EXCEPTION}""#, quote_label(error))
            }
            Self::Http(_) | Self::OptionalHttp(..) => format!(r#",{label}!~"{http}""#),
            Self::Grpc(_) => format!(",{label}{grpc}"),
            Self::IstioResponse if worst == Unanswered => format!(r#",{label}!~"{http}",grpc_response_status{grpc}"#),
            Self::IstioResponse => format!(r#",{label}!~"0|{http}",grpc_response_status{grpc}"#),
            Self::LinkerdClassification if worst == Unanswered => r#",classification!="failure""#.to_owned(),
            // A route can classify a 5xx status as a success.
            Self::LinkerdClassification if worst == ClientError => {
                format!(r#",classification!="failure",status_code!="499",grpc_status!~"{GRPC_CANCELED}""#)
            }
            Self::LinkerdClassification => {
                format!(r#",classification!="failure",status_code!~"{http}",grpc_status{grpc}"#)
            }
        }
    }

    /// Returns the outcomes of requests, each with a label and a regular expression for its value. The last match applies.
    pub fn outcomes(self) -> Vec<(RequestOutcome, &'static str, &'static str)> {
        let label = self.label();
        let http = |unanswered| {
            [
                (Redirect, label, REDIRECTS),
                (ClientError, label, "4.."),
                (Unanswered, label, unanswered),
                (ServerError, label, "5.."),
            ]
        };
        match self {
            Self::Http(_) => [&[(Success, label, ".*")], &http("499")[..]].concat(),
            Self::OptionalHttp(_, error) => {
                let [redirect, client_error, unanswered, server_error] = http("499|");
                vec![
                    (Success, label, ".*"),
                    redirect,
                    client_error,
                    unanswered,
                    (Unanswered, error, EXCEPTION),
                    server_error,
                ]
            }
            Self::Grpc(_) => vec![
                (ClientError, label, ".*"),
                (Success, label, "(?i)0|ok"),
                (Unanswered, label, GRPC_CANCELED),
                (ServerError, label, GRPC_SERVER_ERRORS),
            ],
            Self::IstioResponse => {
                let grpc = "grpc_response_status";
                let [redirect, client_error, unanswered, server_error] = http("0|499");
                vec![
                    (Success, label, ".*"),
                    redirect,
                    (ClientError, grpc, "[1-9].*"),
                    client_error,
                    unanswered,
                    (Unanswered, grpc, GRPC_CANCELED),
                    server_error,
                    (ServerError, grpc, GRPC_SERVER_ERRORS),
                ]
            }
            Self::LinkerdClassification => vec![
                (Success, label, ".*"),
                (Redirect, "status_code", REDIRECTS),
                (ClientError, "grpc_status", "[1-9].*"),
                (ClientError, "status_code", "[45].."),
                (Unanswered, "status_code", "499"),
                (Unanswered, "grpc_status", GRPC_CANCELED),
                (ServerError, label, "failure"),
            ],
        }
    }

    /// Selects the requests whose duration counts. A stream or a WebSocket lasts as long as its client wants.
    pub fn timed(self) -> String {
        let streams = match self {
            Self::Http(_) | Self::OptionalHttp(..) | Self::IstioResponse => {
                format!(r#",{}!="101""#, quote_label(self.label()))
            }
            Self::Grpc(_) => format!(r#",grpc_type!~"{GRPC_STREAMS}",methodType!~"{GRPC_STREAMS}""#),
            Self::LinkerdClassification => String::new(),
        };
        self.up_to(Redirect) + &streams
    }
}
