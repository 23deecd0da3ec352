//! Sets up the OpenTelemetry SDK, which reads the `OTEL_*` variables itself. It exports batches from
//! a thread of its own and drops spans when its queue is full, so no request waits for the receiver.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use opentelemetry::trace::{Link, SpanId, SpanKind, TraceId, TracerProvider};
use opentelemetry::{Context, Key, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    Config, IdGenerator, RandomIdGenerator, SamplingResult, SdkTracer, SdkTracerProvider,
    ShouldSample, SpanData, SpanExporter,
};

use crate::telemetry::VERSION;

const SERVICE: &str = "order-service";

/// How long the exit waits for the last spans to be exported.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

static TRACER: OnceLock<SdkTracer> = OnceLock::new();

pub(super) fn tracer() -> Option<&'static SdkTracer> {
    TRACER.get()
}

/// The `OTEL_EXPORTER_OTLP_*` variables are invalid.
#[derive(Debug, thiserror::Error)]
#[error("OTEL_EXPORTER_OTLP_*: {}", without_credentials(.0))]
pub struct ExportError(#[from] opentelemetry_otlp::ExporterBuildError);

/// The SDK quotes an invalid endpoint, which may contain a password.
fn without_credentials(error: &opentelemetry_otlp::ExporterBuildError) -> String {
    let message = error.to_string();
    if message.contains('@') {
        "the endpoint is not a valid URL".to_owned()
    } else {
        message
    }
}

/// The export of spans over OTLP. Dropping it sends the remaining ones.
#[derive(Debug)]
pub struct Export(SdkTracerProvider);

impl Export {
    /// Starts recording spans. Call it once, outside an async runtime.
    pub fn start() -> Result<Export, ExportError> {
        // For the exporter's HTTP client. This fails only if a provider is already installed.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let exporter = opentelemetry_otlp::SpanExporter::builder()
            .with_http()
            .build()?;
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(LoggingExporter {
                exporter,
                is_failing: AtomicBool::new(false),
            })
            .with_id_generator(GivenTraceIds)
            .with_sampler(UuidSampler(Config::default().sampler))
            .with_resource(resource())
            .build();
        TRACER.get_or_init(|| provider.tracer(SERVICE));
        Ok(Export(provider))
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        if let Err(error) = self.0.shutdown_with_timeout(FLUSH_TIMEOUT) {
            log::warn!(error:%; "the last spans were not exported");
        }
    }
}

/// What the variables say about this process, with our name if they give none.
fn resource() -> Resource {
    let name = Resource::builder().build().get(&Key::new("service.name"));
    let name = name
        .filter(|name| !name.as_str().starts_with("unknown_service"))
        .unwrap_or_else(|| SERVICE.into());
    Resource::builder()
        .with_service_name(name)
        .with_attribute(KeyValue::new("service.version", VERSION))
        .build()
}

/// Logs when exports begin to fail and when they recover. The SDK does not log through `log`.
#[derive(Debug)]
struct LoggingExporter {
    exporter: opentelemetry_otlp::SpanExporter,
    is_failing: AtomicBool,
}

impl SpanExporter for LoggingExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let result = self.exporter.export(batch).await;
        match (
            &result,
            self.is_failing.swap(result.is_err(), Ordering::Relaxed),
        ) {
            (Err(error), false) => {
                log::warn!(error:%; "cannot export spans; they are dropped until this recovers");
            }
            (Ok(()), true) => log::info!("spans are exported again"),
            _ => {}
        }
        result
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}

/// Gives a root span the trace id of the current context, which logs and responses already use.
#[derive(Debug)]
struct GivenTraceIds;

impl IdGenerator for GivenTraceIds {
    fn new_trace_id(&self) -> TraceId {
        let given = Context::map_current(|context| context.get::<TraceId>().copied());
        given.unwrap_or_else(|| RandomIdGenerator::default().new_trace_id())
    }

    fn new_span_id(&self) -> SpanId {
        RandomIdGenerator::default().new_span_id()
    }
}

/// Adapts the configured sampler to our trace ids, which are UUIDs. A ratio sampler decides by the
/// leading bits of an id's second half. A UUID has its constant variant there, so a ratio below 0.5
/// would sample nothing.
#[derive(Clone, Debug)]
struct UuidSampler(Box<dyn ShouldSample>);

impl ShouldSample for UuidSampler {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace_id: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        // The last four bytes are random in every version that we use.
        let mut bytes = trace_id.to_bytes();
        bytes[8..].rotate_right(4);
        self.0.should_sample(
            parent,
            TraceId::from_bytes(bytes),
            name,
            kind,
            attributes,
            links,
        )
    }
}
