"""`work purge` erases the conversation of each key that the item has had."""

import asyncio

import pytest

from tests.node.callers.office import reply
from tests.node.erasure import desk as desks
from tests.node.erasure import traces
from tests.node.erasure.traces import MARK


@pytest.mark.slow
@pytest.mark.certifies(3381)
def test_a_purge_finds_a_former_key_behind_many_changes(monkeypatch):
    units = "units: [{name: Ops, project: OPS, roles: [{name: ops}]}]\n"
    monkeypatch.setattr(desks, "COMPANY", desks.COMPANY + units)

    async def test(desk):
        async def write(verb, **args):
            await desk.verb("state.write", verb=verb, args=args)

        desk.scripts["dev"] = [reply(MARK)]
        await write("work.new", title=MARK, assignee="dev", project="ENG")
        await asyncio.sleep(60)
        await write("work.set", key="ENG-1", project="OPS")
        for priority in ("high", "low") * 12:
            await write("work.set", key="OPS-1", priority=priority)
        await asyncio.sleep(60)
        arguments = await traces.arguments_for(desk.node, desks.SEATS)
        await write("work.purge", key="OPS-1")
        await asyncio.sleep(10)
        assert await desk.traces(arguments) == ([], set())

    desks.play(test)
