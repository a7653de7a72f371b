"""A node as ordinary code of its host: context variables, results, a drain and forks."""

import asyncio
import multiprocessing
import os
from concurrent.futures import ProcessPoolExecutor
from contextvars import ContextVar
from datetime import date

import psutil
import pydantic
import pytest
import uvloop
from opentelemetry import trace as otel

from crewlet.company import NodeSettings, parse_company
from crewlet.company.node_file import ApiSettings
from crewlet.errors import NodeRefused
from crewlet.node import Node
from crewlet.turn import Abandon, Ack
from crewlet.turns.contract.outcomes import outcome_of
from tests.node.operated import on_nodes

MODEL = ContextVar("model", default="real")


@pytest.mark.certifies(1452)
def test_each_turn_gets_the_context_of_the_start_without_its_span():
    span = otel.NonRecordingSpan(otel.SpanContext(7, 7, is_remote=False))

    async def turn(turn):
        seen = MODEL.get()
        MODEL.set("of an earlier turn")
        return f"{seen} {otel.get_current_span().get_span_context().trace_id == 7}"

    async def test(one):
        MODEL.set("of the sender")
        with otel.use_span(otel.INVALID_SPAN):
            assert [await one.node.request("dev", text) for text in "ab"] == ["test False"] * 2

    token = MODEL.set("test")
    with otel.use_span(span):
        on_nodes(test, turn=turn)
    MODEL.reset(token)


class Order(pydantic.BaseModel):
    due: date


def test_a_pydantic_model_becomes_json():
    order = Order(due=date(2026, 1, 2))
    assert outcome_of(order) == outcome_of(Ack(order)) == Ack('{"due":"2026-01-02"}')
    assert outcome_of({"all": [order]}) == Ack('{"all":[{"due":"2026-01-02"}]}')
    assert isinstance(outcome_of(Order), Abandon)


@pytest.mark.certifies(1453)
def test_after_a_drain_no_turn_starts_although_the_host_does_not_react():
    seats = [f"s{number}" for number in range(30)]
    ended = []

    async def turn(turn):
        await asyncio.sleep(5)
        ended.append(turn.text)

    async def test(one):
        await one.node.send("dev", "running")
        await asyncio.sleep(1)
        await one.ask("drain")
        for seat in ("dev", *seats):
            await one.node.send(seat, "late")
        await asyncio.sleep(60)
        assert ended == ["running"]
        with pytest.raises(NodeRefused, match="is stopping"):
            await one.ask("node.undrain")

    roles = ", ".join(f"{{name: {seat}}}" for seat in ("dev", "ops", *seats))
    on_nodes(test, turn=turn, company=f"{{name: Shop, roles: [{roles}]}}")


def locks_of(process):
    return [file.path for file in process.open_files() if file.path.endswith("lock")]


@pytest.mark.real
@pytest.mark.certifies(1454)
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_a_forked_child_keeps_no_lock_or_listener_of_the_node(tmp_path, run):
    def turn(turn):
        return pool.submit(os.getpid).result()

    def node_on(port):
        company = parse_company("{name: Shop, roles: [{name: Dev}]}")
        settings = NodeSettings(api=ApiSettings(port=port))
        return Node(company, turn=turn, data=tmp_path, settings=settings)

    async def main():
        async with node_on(0) as node:
            port = int(node.url.rpartition(":")[2])
            pid = await node.request("dev", "fork")
            children = psutil.Process().children()
            holders = [one.name() for one in children if str(tmp_path) in str(locks_of(one))]
            assert holders == ["nats-server"]
            sockets = psutil.Process(int(pid)).net_connections("unix")
            assert not [one for one in sockets if "crewlet" in one.laddr]
        async with node_on(port) as node:
            assert await node.request("dev", "again") == pid

    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        run(main())
