"""Large faults on a cluster of three servers: a node with 3,000 seats dies; all servers die."""

import asyncio
import signal
import time
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.chaos.checks import Verdicts, judge
from tests.chaos.fleet import Fleet
from tests.chaos.processes import until
from tests.chaos.stuck import stuck

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

DEFAULT_LEASE = "{}"
PUBLISHERS = 32


async def _send(fleet: Fleet, messages: Sequence[tuple[str, str, float | str]]) -> None:
    """Publish (seat, key, body) with several publishers at once."""
    left = iter(messages)

    async def publish() -> None:
        for seat, key, body in left:
            await fleet.send(seat, key, body)

    await asyncio.gather(*(publish() for _ in range(PUBLISHERS)))


async def _judge(fleet: Fleet) -> Verdicts:
    """Wait until all messages are completed, each once, and deleted from the stream."""
    assert await fleet.worked(900), "\n".join(await stuck(fleet))
    verdicts = judge(fleet.recorded, fleet.turns())
    assert not verdicts.faults, verdicts.faults
    assert verdicts.completed == verdicts.sent and verdicts.dead == 0
    assert await fleet.undeleted(60) == {}
    return verdicts


async def _kill_the_owner(folder: Path) -> None:
    async with Fleet(folder, nodes=2, seats=3000, servers=3, lease=DEFAULT_LEASE) as fleet:
        first, second = fleet.nodes
        (first.folder / "stubborn").touch()  # such turns never end on the first node
        first.start()
        await first.up(240)
        await until(fleet.settled, 240, "the first node owns every seat")
        await _send(fleet, [(seat, f"early-{seat}", 0) for seat in fleet.seats])
        await until(lambda: len(fleet.recorded.completed) >= 500, 240, "turns are completed")
        await _send(fleet, [(seat, f"held-{seat}", "stubborn") for seat in fleet.seats[:3]])
        await until(lambda: len(_held(fleet)) == 3, 400, "three turns are running")
        late = [(seat, f"late-{seat}", 20) for seat in fleet.seats]
        await _send(fleet, late[:2000])
        sending = asyncio.create_task(_send(fleet, late[2000:]))
        killed_at = await first.kill()
        unsettled = fleet.outstanding
        second.start()
        await sending
        verdicts = await _judge(fleet)
        assert set(fleet.owners().values()) == {second.name}
        assert sorted(_held(fleet)) == [(first.name, 1)] * 3 + [(second.name, 2)] * 3
        turns = [turn for turn in fleet.turns() if turn.node == second.name]
        print(
            f"{verdicts.sent} messages, {unsettled} unsettled at the kill, {verdicts.again} "
            f"started again; the successor's first turn began after "
            f"{turns[0].began - killed_at:.1f} s, its last after "
            f"{turns[-1].began - killed_at:.1f} s"
        )


def _held(fleet: Fleet) -> list[tuple[str, int]]:
    """Node and attempt of each start of a message that never ends on the first node."""
    starts = [line for node in fleet.nodes for line in node.lines() if line["kind"] == "start"]
    return [(one["node"], one["attempt"]) for one in starts if one["keys"][0].startswith("held-")]


def test_no_message_is_lost_when_a_node_with_3000_seats_is_killed(tmp_path: Path) -> None:
    asyncio.run(_kill_the_owner(tmp_path))


async def _restart_servers(fleet: Fleet) -> None:
    await asyncio.gather(*(server.kill() for server in fleet.servers))
    assert fleet.outstanding > 100, "the mailboxes are still being drained"
    print(f"all servers killed with {fleet.outstanding} messages unsettled")
    await asyncio.gather(*(server.start() for server in fleet.servers))
    began, done = time.monotonic(), len(fleet.recorded.completed)
    await until(lambda: len(fleet.recorded.completed) > done + 50, 180, "turns go on")
    print(f"50 more turns were completed {time.monotonic() - began:.1f} s after the restart")


async def _restart_during_drains(folder: Path) -> None:
    async with Fleet(folder, seats=12, servers=3, lease=DEFAULT_LEASE) as fleet:
        leaving = fleet.nodes[0]
        backlog = [(fleet.seats[n % 12], f"m{n}", 20) for n in range(3000)]
        await fleet.boot()  # creates the mailboxes
        for node in fleet.nodes:
            assert await node.stop(60) == 0
        await _send(fleet, backlog)
        await fleet.boot()
        await until(lambda: len(fleet.recorded.completed) >= 300, 180, "turns are completed")
        await _restart_servers(fleet)

        # Repeat while a node drains. A turn that never ends keeps the drain from finishing.
        await until(fleet.settled, 120, "the nodes share the seats")
        (leaving.folder / "stubborn").touch()
        seat = next(seat for seat, owner in fleet.owners().items() if owner == leaving.name)
        await fleet.send(seat, "held-open", "stubborn")
        await until(lambda: _held(fleet), 400, "the turn is running")
        await _send(fleet, [(fleet.seats[n % 12], f"late{n}", 200) for n in range(600)])
        before = len(fleet.left)
        leaving.signal(signal.SIGTERM)
        await until(lambda: len(fleet.left) > before, 30, "the node has begun to drain")
        assert leaving.running
        await _restart_servers(fleet)
        await until(lambda: not leaving.running, 60, "the node has ended")
        verdicts = await _judge(fleet)
        print(f"{verdicts.sent} messages, {verdicts.again} started again")


def test_no_message_is_lost_when_all_servers_restart_during_a_drain(tmp_path: Path) -> None:
    asyncio.run(_restart_during_drains(tmp_path))
