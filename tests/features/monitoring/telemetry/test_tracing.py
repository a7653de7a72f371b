"""Spans of a node, as a collector receives them and as an embedding program's provider does."""

import asyncio
import json
import os
import subprocess
import sys
import threading
from contextlib import asynccontextmanager

import msgspec
import pytest
from opentelemetry import trace as otel
from structlog.testing import capture_logs

import crewlet.features.monitoring.telemetry
from actors.system import LoopClock, run_virtual
from crewlet import topics
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.events import Event, Trace, types
from crewlet.features.monitoring.telemetry import feature as telemetry
from crewlet.features.monitoring.telemetry.feature import Telemetry
from crewlet.features.monitoring.telemetry.variables import CAPTURE_CONTENT, export_of
from crewlet.node import Node
from tests.end_to_end.harness import Company, comment, until
from tests.features.monitoring.telemetry.collector import collecting

COMPANY = """
name: Company T
notification_coalesce_window_seconds: 0.01
roles:
  - {name: Boss, handle: boss, kind: human}
  - {name: Dev, handle: dev}
  - {name: Ops, handle: ops}
"""
ENDPOINT = "OTEL_EXPORTER_OTLP_ENDPOINT"
SEND, PROCESS = (f"{verb} crewlet.agent.{{handle}}.inbox" for verb in ("send", "process"))


@pytest.fixture(autouse=True)
def _no_variables(monkeypatch):
    for name in [name for name in os.environ if name.startswith("OTEL_")]:
        monkeypatch.delenv(name)


@pytest.fixture
def collector(monkeypatch):
    monkeypatch.setattr(telemetry, "FLUSH_S", 100)  # real seconds, which a busy machine uses up
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "100")
    with collecting() as running:
        monkeypatch.setenv(ENDPOINT, running.url)
        yield running


@pytest.fixture
def own(monkeypatch):
    """The spans of a provider that the embedding program has set."""
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    def install():
        exporter, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
        provider.add_span_processor(SimpleSpanProcessor(exporter))
        monkeypatch.setattr(otel, "_TRACER_PROVIDER", provider)
        return exporter.get_finished_spans

    return install


async def work(turn):
    async with turn.phase("plan") as phase:
        phase.add_round("m-1", input_tokens=1200, output_tokens=80, cost_usd=0.5, ms=900)
        phase.add_tool_call("grep", ms=12, failed=True)
    return "the private answer"


@asynccontextmanager
async def running(turn=work):
    """Yield a node and a function that waits until `count` turns have ended."""
    clock, events = LoopClock(asyncio.get_running_loop()), []
    broker = MemoryBroker().client("n1")
    options = {"broker": broker, "clock": clock, "web": False, "admin": False}
    async with Node(parse_company(COMPANY), turn=turn, **options) as node:
        node.queue.add_listener(lambda _, event: events.append(event))

        async def ended(count=1):
            async with asyncio.timeout(60):
                while sum(event.type == types.AGENT_TURN_COMPLETED for event in events) < count:
                    await asyncio.sleep(0.01)
            return events

        yield node, ended


async def one_task(turn=work, count=1):
    async with running(turn) as (node, ended):
        await node.send("dev", "the private task")
        return await ended(count)


def task(trace, text="hello", kind=types.TASK_ASSIGNED):
    keys = {"partition_key": "c", "conversation_identity": "c"}
    at = LoopClock(asyncio.get_running_loop()).now()
    body = {"handle": "dev", "text": text, **keys}
    return Event.new(kind, at=at, trace=trace, payload=keys, body=body)


@pytest.mark.real
@pytest.mark.field("L11")
@pytest.mark.certifies(206)
def test_the_collector_gets_the_tree_of_the_events(collector, monkeypatch):
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", "x-team=agents")
    monkeypatch.setenv("OTEL_SERVICE_NAME", "acme")
    trace_of = {event.type: event.trace for event in asyncio.run(one_task())}
    for name, kind, event_type in (
        (SEND, "producer", types.TASK_ASSIGNED),
        ("invoke_agent dev", "internal", types.AGENT_TURN_STARTED),
        ("phase plan", "internal", types.AGENT_PHASE_COMPLETED),
    ):
        span = collector.one(name)
        assert Trace(span.trace_id, span.span_id, span.parent) == trace_of[event_type]
        assert span.kind == kind
    chat, tool = collector.one("chat m-1"), collector.one("execute_tool grep")
    assert chat.parent == tool.parent == collector.one("phase plan").span_id
    assert (chat.kind, chat.ms, chat.failed, tool.ms, tool.failed) == ("client", 900, 0, 12, 1)
    assert chat.attributes["gen_ai.usage.input_tokens"] == 1200
    assert chat.attributes["gen_ai.provider.name"] == "unknown"
    process = collector.one(PROCESS)
    assert (process.kind, process.parent) == ("consumer", collector.one(SEND).span_id)
    assert process.attributes["messaging.destination.name"] == topics.inbox("dev")
    assert collector.one("invoke_agent dev").attributes["crewlet.outcome"] == "ack"
    assert len({span.span_id for span in collector.spans}) == len(collector.spans)
    assert (chat.resource["service.name"], collector.headers["x-team"]) == ("acme", "agents")
    assert b"private" not in collector.raw


@pytest.mark.real
def test_content_is_exported_when_asked_for(collector, monkeypatch):
    monkeypatch.setenv(CAPTURE_CONTENT, "true")
    asyncio.run(one_task())
    attributes = collector.one("invoke_agent dev").attributes
    for key, text in (("input", "the private task"), ("output", "the private answer")):
        [message] = json.loads(attributes[f"gen_ai.{key}.messages"])
        assert message["parts"] == [{"type": "text", "content": text}]


@pytest.mark.real
def test_instruments_on_the_nodes_meter_are_exported(collector):
    async def main():
        async with running() as (node, _):
            node.parts.features.get(Telemetry).meter.create_counter("test.count").add(1)

    asyncio.run(main())
    assert "test.count" in collector.metrics


def test_a_programs_own_provider_is_used_and_left_running(collector, own, monkeypatch):
    monkeypatch.setenv("OTEL_METRICS_EXPORTER", "none")
    spans, tracer = own(), otel.get_tracer("program")

    async def handler(turn):
        with tracer.start_as_current_span("inside"):
            return "done"

    async def main():
        async with running(handler) as (node, ended):
            with tracer.start_as_current_span("outside"):
                await node.send("dev", "hello")
            return await ended()

    [started] = [event for event in run_virtual(main) if event.type == types.AGENT_TURN_STARTED]
    tracer.start_span("afterwards").end()
    by_name = {span.name: span for span in spans()}
    line = [by_name[name] for name in ("outside", SEND, "invoke_agent dev", "inside")]
    assert [s.parent.span_id for s in line[1:]] == [s.context.span_id for s in line[:-1]]
    assert line[2].context.span_id == int(started.trace.span_id, 16)
    assert "afterwards" in by_name and not collector.raw


def test_an_ask_and_its_answer_are_one_connected_tree(own):
    spans = own()

    async def handler(turn):
        if turn.text == "the private task":
            await turn.ask("ops", "is it ready?")
        return "yes"

    events = run_virtual(lambda: one_task(handler, count=3))
    [trace_id] = {int(event.trace.trace_id, 16) for event in events[1:-1] if "a2a" in event.type}
    tree = [span for span in spans() if span.context.trace_id == trace_id]
    ids = {span.context.span_id for span in tree}
    assert len(ids) == len(tree) and sum(s.name.startswith("invoke_agent") for s in tree) == 3
    assert [s.name for s in tree if s.parent is None or s.parent.span_id not in ids] == [SEND]


def test_a_failed_attempt_is_an_error_without_its_text(own):
    spans = own()

    async def handler(turn):
        if turn.attempt == 1:
            raise RuntimeError("the private reason")
        return "done"

    run_virtual(lambda: one_task(handler, count=2))
    first, second = [span for span in spans() if span.name == "invoke_agent dev"]
    assert not first.status.is_ok and first.attributes["error.type"] == "nak"
    assert second.status.is_ok and second.attributes["crewlet.attempt"] == 2
    assert not any("private" in span.to_json() for span in spans())


def test_a_batch_links_its_other_events_and_survives_bad_ids(own):
    spans, traces = own(), [Trace.root(), Trace.root(), Trace("not", "hex")]

    async def main():
        async with running() as (node, ended):
            for trace in traces:
                batched = task(trace, kind="host_event")  # each task would get its own turn
                await node.queue.publish(topics.inbox("dev"), batched)
            await ended()
            await node.queue.publish(topics.inbox("dev"), task(traces[2]))
            return await ended(2)

    assert {e.value("outcome", str, "ack") for e in run_virtual(main)} == {"ack"}
    [process] = [span for span in spans() if span.name == PROCESS]
    assert process.attributes["messaging.batch.message_count"] == 3
    assert [link.context.span_id for link in process.links] == [int(traces[1].span_id, 16)]


@pytest.mark.field("L17")
def test_a_trace_is_exported_whole_or_not_at_all(own, monkeypatch):
    monkeypatch.setenv("OTEL_TRACES_SAMPLER", "parentbased_traceidratio")
    monkeypatch.setenv("OTEL_TRACES_SAMPLER_ARG", "0")
    spans = own()
    kept, dropped = (Trace.joined(f"00-{d * 32}-{'b' * 16}-0{d}") for d in "12")

    async def main():
        async with running() as (node, ended):
            await node.send("dev", "begins here, where the sampler keeps nothing")
            await ended()
            for count, trace in enumerate((dropped, kept), 2):
                await node.queue.publish(topics.inbox("dev"), task(trace))
                await ended(count)

    run_virtual(main)
    assert {span.context.trace_id for span in spans()} == {int(kept.trace_id, 16)}
    assert {SEND, "invoke_agent dev", "chat m-1"} <= {span.name for span in spans()}
    assert Trace.root().sampled, "the sampler leaves with its node"


def test_without_a_provider_every_event_has_its_own_span():
    task, started, phase = [
        next(event.trace for event in events if event.type == kind)
        for events in [run_virtual(one_task)]
        for kind in (types.TASK_ASSIGNED, types.AGENT_TURN_STARTED, types.AGENT_PHASE_COMPLETED)
    ]
    assert (started.parent_span_id, phase.parent_span_id) == (task.span_id, started.span_id)
    assert len({task.span_id, started.span_id, phase.span_id}) == 3


def test_a_missing_extra_is_a_warning_with_the_way_out(collector, monkeypatch):
    monkeypatch.delattr(crewlet.features.monitoring.telemetry, "otlp", raising=False)
    monkeypatch.setitem(sys.modules, "crewlet.features.monitoring.telemetry.otlp", None)
    with capture_logs() as lines:
        run_virtual(one_task)
    reasons = [line["reason"] for line in lines if line["event"] == "otlp_export_off"]
    assert reasons and all("opentelemetry-sdk" in reason for reason in reasons)


@pytest.mark.parametrize(
    ("variables", "enabled", "problem"),
    [
        ({}, False, ""),
        ({"OTEL_SERVICE_NAME": "x", "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT": "http://c"}, False, ""),
        ({"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://c/v1/traces"}, True, ""),
        ({"OTEL_TRACES_EXPORTER": "OTLP"}, True, ""),
        ({ENDPOINT: "http://c", "OTEL_TRACES_EXPORTER": "none"}, False, ""),
        ({ENDPOINT: "http://c", "OTEL_SDK_DISABLED": "true"}, False, ""),
        ({ENDPOINT: "http://c", "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"}, False, "http/protobuf"),
        ({ENDPOINT: "c:4318"}, False, "http://"),
        ({"OTEL_TRACES_EXPORTER": "zipkin"}, False, "otlp or none"),
    ],
)
def test_the_variables_decide(variables, enabled, problem):
    found_enabled, found_problem = msgspec.structs.astuple(export_of("traces", variables))
    assert (found_enabled, bool(found_problem)) == (enabled, bool(problem))
    assert problem in found_problem


@pytest.mark.real
@pytest.mark.field("C29")
def test_the_stop_gives_up_on_a_silent_collector(collector, monkeypatch):
    monkeypatch.setattr(telemetry, "FLUSH_S", 0.05)
    collector.answering.clear()
    before = set(threading.enumerate())
    try:
        with capture_logs() as lines:
            asyncio.run(one_task())
    finally:  # an export that goes on would log into later tests
        collector.answering.set()
        for thread in set(threading.enumerate()) - before:
            if thread.name == "otlp-flush":
                thread.join()
    assert "otlp_flush_abandoned" in [line["event"] for line in lines]


@pytest.mark.long
def test_an_unconfigured_node_imports_no_sdk():
    program = (
        "import asyncio, sys\n"
        "from tests.features.monitoring.telemetry.test_tracing import one_task\n"
        "asyncio.run(one_task())\n"
        "assert not [m for m in sys.modules if m.startswith('opentelemetry.sdk')]\n"
    )
    subprocess.run([sys.executable, "-c", program], check=True, timeout=120)


@pytest.mark.long
@pytest.mark.field("L11", "L17")
@pytest.mark.certifies(201, 206)
def test_a_webhook_is_one_trace_from_the_sender_to_the_turn(tmp_path, collector):
    company = Company(tmp_path)
    with company.running() as node:
        for number, flag in enumerate("01", 1):
            headers = {"traceparent": f"00-{str(number) * 32}-{'b' * 16}-0{flag}"}
            payload = comment(number, "@octo-dev the private comment")
            assert node.post("issue_comment", payload, headers=headers) == 202
        until(lambda: len(company.lines("end")) == 2, why="both are worked")
        assert node.stop() == 0
    names = ("POST /webhooks/{vendor}", SEND, "invoke_agent dev")
    line = [collector.one(name) for name in names]
    assert [span.parent for span in line] == ["b" * 16, line[0].span_id, line[1].span_id]
    assert {span.trace_id for span in line} == {"2" * 32} and line[0].kind == "server"
    assert len({span.span_id for span in collector.spans}) == len(collector.spans)
    assert b"private" not in collector.raw and bytes.fromhex("1" * 32) not in collector.raw
