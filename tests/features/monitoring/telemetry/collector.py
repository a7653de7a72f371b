"""An OTLP/HTTP collector on loopback that decodes what it receives."""

import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from msgspec import Struct, field


class Received(Struct):
    name: str
    kind: str
    trace_id: str
    span_id: str
    parent: str
    failed: bool
    ms: float
    attributes: dict
    links: list[str]
    resource: dict


class Collector(Struct):
    url: str = ""
    spans: list[Received] = field(default_factory=list)
    metrics: set[str] = field(default_factory=set)
    headers: dict = field(default_factory=dict)
    raw: bytes = b""
    answering: threading.Event = field(default_factory=threading.Event)
    """While it is clear, requests get no answer."""

    def named(self, name: str) -> list[Received]:
        return [span for span in self.spans if span.name == name]

    def one(self, name: str) -> Received:
        [span] = self.named(name)
        return span

    def take(self, path: str, body: bytes) -> None:
        from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2 as metrics
        from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as traces

        self.raw += body
        if path == "/v1/metrics":
            for group in metrics.ExportMetricsServiceRequest.FromString(body).resource_metrics:
                self.metrics |= {m.name for scope in group.scope_metrics for m in scope.metrics}
        elif path == "/v1/traces":
            for group in traces.ExportTraceServiceRequest.FromString(body).resource_spans:
                resource = _values(group.resource.attributes)
                self.spans += [_span(s, resource) for at in group.scope_spans for s in at.spans]


def _values(pairs) -> dict:
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in pairs}


def _span(span, resource: dict) -> Received:
    return Received(
        name=span.name,
        kind=span.SpanKind.Name(span.kind).removeprefix("SPAN_KIND_").lower(),
        trace_id=span.trace_id.hex(),
        span_id=span.span_id.hex(),
        parent=span.parent_span_id.hex(),
        failed=span.status.code == span.status.STATUS_CODE_ERROR,
        ms=(span.end_time_unix_nano - span.start_time_unix_nano) / 1e6,
        attributes=_values(span.attributes),
        links=[link.span_id.hex() for link in span.links],
        resource=resource,
    )


@contextmanager
def collecting():
    collector, lock = Collector(), threading.Lock()
    collector.answering.set()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            with lock:
                collector.headers = {name.lower(): value for name, value in self.headers.items()}
                collector.take(self.path, body)
            collector.answering.wait()
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        collector.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield collector
        finally:
            server.shutdown()
