"""Builds the providers that export by OTLP. Needs `crewlet[otel]`, and is slow to import.

The SDK and the exporters read endpoints, headers, certificates, the sampler and batch sizes from
the `OTEL_*` variables themselves.
"""

from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.resources import OTELResourceDetector, Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

from crewlet.common import network
from crewlet.common.version import __version__


def resource_of(node_id: str, company: str) -> Resource:
    """Describe the node. `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` take precedence."""
    own = {"service.name": "crewlet", "service.instance.id": node_id, "crewlet.company": company}
    own["service.version"] = __version__
    return Resource.create(own).merge(OTELResourceDetector().detect())


def tracer_provider(resource: Resource) -> TracerProvider:
    network.trust_in_libraries()
    # No exit hook: it would wait for an unreachable collector. The node bounds the flush itself.
    provider = TracerProvider(resource=resource, shutdown_on_exit=False)
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    return provider


def meter_provider(resource: Resource) -> MeterProvider:
    network.trust_in_libraries()
    reader = PeriodicExportingMetricReader(OTLPMetricExporter())
    return MeterProvider([reader], resource, shutdown_on_exit=False)
