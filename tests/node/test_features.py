"""When a node starts, calls and stops the parts of a feature."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from actors.system import LoopClock, run_virtual
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.framework.feature import Parts, Singleton
from crewlet.framework.operation import Nothing, Operation
from crewlet.node import Node
from tests.node.operated import Operated

COMPANY = "name: Acme\nroles: [{name: Dev}]\n"


def node_with(*features, turn=None):
    clock = LoopClock(asyncio.get_running_loop())
    broker = MemoryBroker().client("n1")
    node = Node(
        parse_company(COMPANY), turn=turn, broker=broker, clock=clock, web=False, admin=False
    )
    node.features += features
    return node


def test_the_parts_of_a_feature_run_in_the_stated_order():
    seen = []

    async def follow(company):
        seen.append(f"{len(company.agents())} agents")

    @asynccontextmanager
    async def running():
        seen.append("running")
        yield
        seen.append("left")

    async def singleton(lease):
        try:
            await asyncio.Event().wait()
        finally:
            seen.append("singleton ended")

    async def setup(host):
        host.closers.callback(seen.append, "closed")
        return Parts(
            listeners=(lambda topic, event: seen or seen.append(event.type),),
            follow=(follow,),
            running=(running,),
            singletons=(Singleton("toy", singleton),),
        )

    async def main():
        async with node_with(setup) as node:
            await asyncio.sleep(5)
            await Operated(node).ask("apply", text=COMPANY.replace("}]", "}, {name: Ops}]"))
            await asyncio.sleep(5)

    run_virtual(main)
    assert seen == [
        "config_revision_activated",
        "1 agents",
        "running",
        "2 agents",
        "singleton ended",
        "left",
        "closed",
    ]


@pytest.mark.parametrize(
    ("parts", "error"),
    [
        (lambda host: Parts(verbs={"alarms": Operation(Nothing, print)}), "verbs .'alarms'"),
        (lambda host: Parts(spending=object()), "two features provide `spending`"),
        (lambda host: Parts(singletons=(Singleton("scheduler", print),)), "share a name"),
        (lambda host: host.use(Node), "no feature provides a Node"),
    ],
)
def test_a_feature_that_does_not_fit_stops_the_start_and_is_closed(parts, error):
    closed = []

    async def setup(host):
        host.closers.callback(closed.append, True)
        return parts(host)

    async def main():
        with pytest.raises((ValueError, LookupError), match=error):
            await node_with(setup).start()

    run_virtual(main)
    assert closed == [True]
