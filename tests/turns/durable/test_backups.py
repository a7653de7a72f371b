"""Tasks begin and cease to wait while a backup copies one stream after the other."""

import asyncio
import itertools
from contextlib import suppress

import pytest

from crewlet import Suspend
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.backups import snapshots
from crewlet.errors import NodeRefused
from tests.broker.test_snapshots import running, stage
from tests.node.erasure import traces
from tests.turns.durable.shop import play

pytestmark = pytest.mark.real

COMPANY = "name: Shop\nroles: [{name: dev, max_concurrent: 20}, {name: ops, max_concurrent: 20}]"
AFTER = (names.ATTEMPTS, snapshots.OWNERSHIP, names.AGENT, "KV_crewlet_runs", names.EVENTS)
KINDS = ("signal", "run", "consult", "held")


async def handler(shop, turn):
    if turn.seat.handle == "ops":
        return "answer"
    (id,) = turn.task_ids
    if id.startswith("run"):
        return Suspend(id, holds_seat=False) if turn.events[0].type == "task_assigned" else "done"
    if id.startswith("held"):  # it is a message when the backup begins, and then waits
        await shop.gates[id].wait()
    await turn.wait("manager")
    if id.startswith("consult"):
        await turn.consult("check", {"ops": "In stock?"})
    return "done"


async def let_go_on(shop, id):
    if id.startswith("run"):
        await shop.far.runs.completed("dev", id, "built")
    else:
        with suppress(NodeRefused):  # the backup has its end
            await shop.far.signal("dev", id, "manager", "yes")
    return await shop.far.answer("dev", id, timeout_s=60)


@pytest.mark.certifies(4540)
def test_each_task_goes_on_after_the_restore(tmp_path, monkeypatch):
    ids = [f"{kind}-{stream}" for stream in AFTER for kind in KINDS]
    copy = snapshots._copy

    async def back_up(shop):
        async def copy_and_go_on(api, stream, *more):
            copied = await copy(api, stream, *more)
            if stream in AFTER:
                await asyncio.gather(*(let_go_on(shop, f"{x}-{stream}") for x in KINDS[:-1]))
                shop.gates[f"held-{stream}"].set()
                await shop.waits(f"held-{stream}")
                await asyncio.sleep(1.5)  # settled messages are deleted once a second
            return copied

        shop.gates = {id: asyncio.Event() for id in ids}
        for id in ids:
            await shop.far.send("dev", "Refund", id=id, conversation=id)
            await (shop.tried(id) if id.startswith("held") else shop.reaches(id, "running"))
        monkeypatch.setattr(snapshots, "_copy", copy_and_go_on)
        await stage(shop.far.broker, tmp_path / "new")

    async def restore():
        async with running(tmp_path / "new"):
            pass

    async def go_on(shop):
        answers = await asyncio.gather(*(let_go_on(shop, id) for id in ids))
        assert answers == ["done"] * len(ids)

    async def ungated(shop, turn):
        shop.gates = dict.fromkeys(ids, gate := asyncio.Event())
        gate.set()
        return await handler(shop, turn)

    play(handler, back_up, "jetstream", tmp_path / "old", company=COMPANY)
    asyncio.run(restore())
    play(ungated, go_on, "jetstream", tmp_path / "new/stream", company=COMPANY)


@pytest.mark.certifies(4550)
def test_a_backup_that_never_catches_up_says_so(tmp_path, monkeypatch):
    copy_late = snapshots._copy_late
    ids = (f"run-{number}" for number in itertools.count())

    async def back_up(shop):
        async def copy_and_suspend(api, copy, *more):
            await copy_late(api, copy, *more)
            if copy.stream == names.AGENT:
                await shop.far.send("dev", "Build", id=(id := next(ids)))
                await shop.until(lambda: shop.far.runs.find("dev", id))

        monkeypatch.setattr(snapshots, "CATCH_UP_ROUNDS", 2)
        monkeypatch.setattr(snapshots, "_copy_late", copy_and_suspend)
        await stage(shop.far.broker, tmp_path / "new", missing=(missing := {}))
        assert list(missing) == ["the tasks whose wait has just ended"]

    play(handler, back_up, "jetstream", tmp_path / "old", company=COMPANY)


@pytest.mark.certifies(4642)
def test_the_rounds_share_their_readers_and_leave_none(tmp_path, monkeypatch):
    copy_late = snapshots._copy_late
    ids = ["run-1", "run-2", "run-3", "run-4"]
    readers = set()

    async def readers_of(api, stream):
        consumers = api.pages(f"CONSUMER.NAMES.{stream}", "consumers")
        return {one async for one in consumers if one.startswith(names.PROBE_PREFIX)}

    async def back_up(shop):
        async def copy_and_suspend(api, copy, *more):
            await copy_late(api, copy, *more)
            if copy.stream == names.NOTIFICATIONS:
                readers.update(await readers_of(api, copy.stream))
                if ids:
                    await shop.far.send("dev", "Build", id=(id := ids.pop()))
                    await shop.until(lambda: shop.far.runs.find("dev", id))

        monkeypatch.setattr(snapshots, "_copy_late", copy_and_suspend)
        await stage(shop.far.broker, tmp_path / "new")
        assert (ids, len(readers)) == ([], 1)
        api = shop.far.broker._api
        assert not any([await readers_of(api, one) for one in await snapshots.our_streams(api)])

    play(handler, back_up, "jetstream", tmp_path / "old", company=COMPANY)


@pytest.mark.certifies(4481)
def test_an_erasure_during_the_backup_can_be_repeated_after_the_restore(tmp_path, monkeypatch):
    copy = snapshots._copy

    async def echo(shop, turn):
        if turn.task_ids in (("step",), ("waits",)):
            await turn.step("echo", lambda key: turn.text)
        if turn.task_ids == ("consult",):
            await turn.consult("check", {"ops": turn.text})
        if turn.task_ids == ("waits",):
            await turn.wait("manager")
        return turn.text

    async def back_up(shop):
        async def copy_and_erase(api, stream, *more):
            copied = await copy(api, stream, *more)
            if stream == names.AGENT:
                assert (await shop.far.erase("dev", "ada")).state == "done"
            return copied

        await shop.far.request("dev", "Stays", id="other", conversation="bob")
        for id in ("plain", "step", "consult"):
            await shop.far.request("dev", traces.MARK, id=id, conversation="ada")
        await shop.far.send("dev", traces.MARK, id="waits", conversation="ada")
        await shop.waits("waits")
        monkeypatch.setattr(snapshots, "_copy", copy_and_erase)
        await stage(shop.far.broker, tmp_path / "new")

    async def restore():
        async with running(tmp_path / "new"):
            pass

    async def erase_again(shop):
        assert (await shop.far.erase("dev", "ada")).state == "done"
        assert not await traces.in_broker(shop.far.broker)
        assert await shop.far.answer("dev", "other") == "Stays"

    play(echo, back_up, "jetstream", tmp_path / "old", company=COMPANY)
    asyncio.run(restore())
    play(echo, erase_again, "jetstream", tmp_path / "new/stream", company=COMPANY)
