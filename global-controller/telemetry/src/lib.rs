//! Log lines and traces of our programs, both with the id of the run that they are about.
//!
//! Every run of a rollout is one trace. Its id is a hash of the rollout's uid and the run's number ([`crds::trace_id`]), so
//! that controllers and agents agree on it without telling each other, across crashes and changes of the leader, and whoever
//! knows the run can name its trace. Spans hang below one root, which is written when the run has ended.
//!
//! Traces are sent by OTLP over gRPC when `OTEL_EXPORTER_OTLP_ENDPOINT` names a collector, and otherwise not at all. They
//! leave in batches from a thread of their own: a collector that is away costs what waits in a bounded queue.

mod carry;
mod ids;
mod logs;

use std::time::{Duration, SystemTime};

use opentelemetry::trace::{Span as _, SpanContext, TraceContextExt as _, TraceFlags, TraceState, Tracer as _};
use opentelemetry::trace::{SpanKind, TracerProvider as _};
use opentelemetry::{Context, KeyValue};
use opentelemetry_otlp::{WithExportConfig as _, WithTonicConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tonic::transport::Endpoint;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

pub use carry::{carry, headers};
pub use logs::LogFormat;

/// The variable that names a collector, as all programs with OpenTelemetry have it.
const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
/// Target of the spans that are sent. Others are for log lines alone.
const SENT: &str = "telemetry::sent";
/// The deadline of one batch, and of a connection.
const EXPORT_DEADLINE: Duration = Duration::from_secs(5);
/// The time after which a silent connection is tried: its collector may be gone with its node.
const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// Links of one span: as many reports travel together.
const MAX_LINKS: u32 = 256;

/// The way to the collector; what waits is sent when it is dropped.
#[derive(Debug, Default)]
#[must_use = "dropping it ends the traces"]
pub struct Traces {
    provider: Option<SdkTracerProvider>,
}

impl Drop for Traces {
    fn drop(&mut self) {
        if let Some(provider) = self.provider.take() {
            // Whoever ends doesn't wait long for a collector, and can tell nobody.
            let _ = provider.shutdown_with_timeout(Duration::from_secs(2));
        }
    }
}

/// Starts logging to standard error and, if there is a collector, sending traces as this service. A second call does
/// nothing. Needs a runtime of tokio.
pub fn init(service: &'static str, format: LogFormat) -> Traces {
    let endpoint = std::env::var(ENDPOINT).ok().filter(|endpoint| !endpoint.is_empty());
    let provider = endpoint.map(|endpoint| provider(service, &endpoint));
    let (provider, problem) = match provider.transpose() {
        Ok(provider) => (provider, None),
        Err(error) => (None, Some(error)),
    };
    if let Some(provider) = &provider {
        opentelemetry::global::set_tracer_provider(provider.clone());
    }
    logs::start(format, provider.as_ref().map(|provider| provider.tracer(service)));
    if let Some(error) = problem {
        tracing::error!(%error, "no traces are sent: {ENDPOINT} can't be used");
    }
    Traces { provider }
}

fn provider(service: &'static str, endpoint: &str) -> Result<SdkTracerProvider, Box<dyn std::error::Error>> {
    if !endpoint.starts_with("http://") {
        return Err(format!("{endpoint} must begin with http://, as no TLS is spoken to a collector").into());
    }
    let channel = Endpoint::from_shared(endpoint.to_owned())?.connect_timeout(EXPORT_DEADLINE);
    let channel = channel.http2_keep_alive_interval(KEEP_ALIVE).keep_alive_while_idle(true).connect_lazy();
    let exporter = opentelemetry_otlp::SpanExporter::builder().with_tonic().with_channel(channel);
    let exporter = exporter.with_timeout(EXPORT_DEADLINE).build()?;
    let resource = Resource::builder().with_service_name(service).build();
    let builder = SdkTracerProvider::builder().with_batch_exporter(exporter).with_resource(resource);
    let builder = builder.with_max_links_per_span(MAX_LINKS);
    Ok(builder.with_id_generator(ids::Ids::default()).build())
}

/// A span of a run: log lines within it have the trace's id, and it is sent.
pub fn span(name: &'static str, uid: &str, run: i64) -> Span {
    let trace_id = crds::trace_id(uid, run);
    let span = tracing::info_span!(target: SENT, "run", otel.name = name, trace_id);
    if let Some(root) = root_of(&trace_id) {
        // Without a collector there is no such parent to set.
        let _ = span.set_parent(Context::new().with_remote_span_context(root));
    }
    span
}

/// A span for log lines about a run, which is not sent: for what is repeated as long as the run's revision is there.
pub fn line(uid: &str, run: i64) -> Span {
    tracing::info_span!("run", trace_id = crds::trace_id(uid, run))
}

/// A span of work that is done for several runs at once, with a link to each of them.
pub fn merged<'a>(name: &'static str, runs: impl IntoIterator<Item = (&'a str, i64)>) -> Span {
    let span = tracing::info_span!(target: SENT, "merged", otel.name = name);
    for root in runs.into_iter().filter_map(|(uid, run)| root_of(&crds::trace_id(uid, run))) {
        span.add_link(root);
    }
    span
}

/// The place of a run's root in its trace.
fn root_of(trace_id: &str) -> Option<SpanContext> {
    let (trace, root) = ids::of_run(trace_id)?;
    Some(SpanContext::new(trace, root, TraceFlags::SAMPLED, true, TraceState::default()))
}

/// A run that has ended, as the root of its trace.
#[derive(Clone, Debug)]
pub struct EndedRun<'a> {
    /// metadata.uid of the rollout.
    pub uid: &'a str,
    /// Number of the run.
    pub run: i64,
    /// metadata.name of the rollout.
    pub rollout: &'a str,
    /// The outcome in a word.
    pub outcome: &'static str,
    /// Beginning and end, in milliseconds since 1970.
    pub span: (i64, i64),
}

/// Sends the root of a run's trace.
pub fn end(ended: &EndedRun<'_>) {
    let EndedRun { uid, run, rollout, outcome, span: (from, to) } = ended;
    let Some((trace, root)) = ids::of_run(&crds::trace_id(uid, *run)) else { return };
    let time =
        |millis: &i64| SystemTime::UNIX_EPOCH + Duration::from_millis(u64::try_from(*millis).unwrap_or_default());
    let tracer = opentelemetry::global::tracer("run");
    let attributes = vec![
        KeyValue::new("rollout", (*rollout).to_owned()),
        KeyValue::new("run", *run),
        KeyValue::new("outcome", *outcome),
    ];
    let builder = tracer.span_builder(format!("{rollout}, run {run}")).with_kind(SpanKind::Internal);
    let builder = builder.with_start_time(time(from)).with_attributes(attributes);
    let mut span = ids::with(trace, root, || tracer.build_with_context(builder, &Context::new()));
    span.end_with_timestamp(time(to));
}
