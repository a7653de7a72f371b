"""No answer looks complete while a node's part is missing."""

import asyncio
import json
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from actors.admin import Refused
from actors.system import run_virtual
from crewlet.events import types
from crewlet.node.verbs.history import READS
from crewlet.storage.event_store.rows import Key
from crewlet.storage.history import arguments
from crewlet.storage.history.arguments import ById, EventsArgs, TurnsArgs
from crewlet.storage.history.coverage import Member
from crewlet.storage.history.cursor import cursor_of, key_of
from crewlet.storage.history.roster import Departures
from crewlet.storage.history.scatter import Scatter
from crewlet.storage.history.wire import KEPT, VERSION
from tests.guards.virtual import virtual
from tests.node.operated import Operated, on_nodes
from tests.storage.history.fleets import SECOND, Fleet


def errors(answer) -> dict[str, str]:
    found = {node.id: node.code for node in answer.coverage.nodes if node.error}
    assert answer.coverage.complete == (not found)
    return found


@pytest.mark.certifies(189, 190, 191, 200)
def test_every_read_names_silent_old_and_broken_nodes_within_two_seconds() -> None:
    async def main() -> None:
        fleet = Fleet(6)
        turn = {"turn_id": "t", "conversation_key": "c"}
        fleet.add("n1", fleet.event("t", 5, types.AGENT_TURN_STARTED, **turn))
        fleet.scripted = {"n2": None, "n3": b'{"version":0,"rows":7}', "n4": b"\xff{"}
        await fleet.stores["n5"].stop()
        for name, kind in READS.items():
            began = fleet.clock.monotonic()
            answer = await getattr(fleet.history, name)(ById("t") if kind is ById else kind())
            assert fleet.clock.monotonic() - began < 2, name
            assert errors(answer) == {
                "n2": "no_answer",
                "n3": "version",
                "n4": "unreadable",
                "n5": "no_event_store",
            }
            if name in ("events", "turns", "conversations"):
                assert len(answer.rows) == 1
        assert fleet.history.recent_reads() == (len(READS), len(READS))
        await asyncio.sleep(301)
        assert (fleet.history.recent_reads(), fleet.history.partial) == ((0, 0), len(READS))

    run_virtual(main)


@pytest.mark.certifies(191, 192)
def test_a_node_answers_only_its_version_and_only_from_the_askers_floor() -> None:
    async def main() -> None:
        fleet = Fleet(1)
        fleet.add("n0", fleet.event("old", 100), fleet.event("new", 1))

        async def reply(**question: object) -> dict:
            body = json.dumps({"version": VERSION, "name": "rows", "limit": 9, **question})
            return json.loads(await fleet.locals["n0"].serve(body.encode()))

        assert (await reply(version=VERSION + 1, instant=fleet.now))["code"] == "version"
        assert "instant" in (await reply())["error"]
        at_the_floor = fleet.now + KEPT - 100 * SECOND
        assert [row["id"] for row in (await reply(instant=at_the_floor))["rows"]] == ["new", "old"]
        assert [row["id"] for row in (await reply(instant=at_the_floor + 1))["rows"]] == ["new"]

    run_virtual(main)


@pytest.mark.certifies(198)
def test_a_node_that_left_is_missing_from_answers_about_its_time() -> None:
    async def main() -> None:
        fleet = Fleet(1)
        fleet.members.append(Member("old", fleet.now - 50 * SECOND))
        fleet.add("n0", fleet.event("a", 90), fleet.event("b", 20), fleet.event("c", 10))
        first = await fleet.history.events(EventsArgs(limit=2))
        assert errors(first) == {}
        assert errors(await fleet.history.events(EventsArgs(cursor=first.cursor))) == {
            "old": "gone"
        }
        unknown = await fleet.history.event(ById("z"))
        assert unknown.row is None and errors(unknown) == {"old": "gone"}
        fleet.members[1] = Member("old", fleet.now - KEPT - 1)
        with pytest.raises(Refused) as refused:
            await fleet.history.event(ById("z"))
        assert refused.value.failure.code == "not_found"

    run_virtual(main)


@pytest.mark.certifies(189)
def test_a_gap_makes_the_answers_partial_that_could_have_its_events() -> None:
    async def main() -> None:
        fleet = Fleet(2)
        fleet.add("n0", fleet.event("a", 90), fleet.event("b", 20), fleet.event("c", 10))
        gaps = fleet.stores["n1"].gaps
        gaps.note(fleet.now - 60 * SECOND, fleet.now - 50 * SECOND, "the disk was full")
        assert errors(await fleet.history.events(EventsArgs(limit=2))) == {}
        assert errors(await fleet.history.turns(TurnsArgs())) == {"n1": "gaps"}
        gaps.all = tuple(msgspec.structs.replace(gap, refill="done") for gap in gaps.all)
        assert errors(await fleet.history.turns(TurnsArgs())) == {}
        assert errors(await fleet.history.events(EventsArgs(category="task"))) == {"n1": "gaps"}

    run_virtual(main)


def test_without_any_store_a_read_is_an_error_and_extreme_times_are_none() -> None:
    async def main() -> None:
        fleet = Fleet(1)
        times = (datetime.min.replace(tzinfo=UTC), datetime.max.replace(tzinfo=UTC))
        for name, kind in READS.items():
            if issubclass(kind, arguments.Window):
                for since, until in (times, times[::-1]):
                    answer = await getattr(fleet.history, name)(kind(since=since, until=until))
                    assert errors(answer) == {}, name
        await fleet.stores["n0"].stop()
        with pytest.raises(Refused) as refused:
            await fleet.history.events(EventsArgs())
        assert refused.value.failure.code == "no_event_store"

    run_virtual(main)


def test_a_changed_cursor_is_a_usage_error() -> None:
    cursor = cursor_of("events", Key(17, "é"))
    assert key_of("events", cursor) == Key(17, "é")
    changed = [
        cursor[:at] + c + cursor[at + 1 :] for at in range(len(cursor)) for c in ("", "A", "é")
    ]
    for bad in {*changed, cursor + "A", "\x00", cursor_of("turns", Key(17, "é"))} - {cursor}:
        with pytest.raises(Refused) as refused:
            key_of("events", bad)
        assert (refused.value.failure.code, refused.value.failure.exit) == ("bad_cursor", 2)


def test_a_restart_keeps_the_time_of_a_departure(tmp_path: Path) -> None:
    file = tmp_path / "departures.json"
    file.write_text("{damaged")
    assert Departures(file).members([("old", 1, 100)]) == [Member("old", 100)]
    assert Departures(file).members([("old", 1, 900)]) == [Member("old", 100)]
    assert Departures(file).members([("old", 2, 900)]) == [Member("old", 900)]


@pytest.mark.certifies(187, 188, 198)
def test_any_node_answers_for_the_fleet_and_names_one_that_has_stopped() -> None:
    async def test(one: Operated, two: Operated) -> None:
        for seat in ("dev", "ops"):
            await one.node.send(seat, "hello")
        await asyncio.sleep(10)
        retained = await one.node.broker.recent("crewlet.events.>", 999)
        page = await one.one("history.turns")
        assert page == await two.one("history.turns") and page["coverage"]["complete"]
        assert sorted(row["nodes"] for row in page["rows"]) == [["n1"], ["n2"]]
        assert await one.node.broker.recent("crewlet.events.>", 999) == retained
        await two.node.stop()
        await asyncio.sleep(10)
        page = await one.one("history.turns")
        assert [node["code"] for node in page["coverage"]["nodes"]] == ["", "gone"]
        head, *events = await one.ask("history.search", type="agent_turn_completed")
        assert not head["coverage"]["complete"] and len(events) == 2  # the broker has both
        assert (await one.one("history.turns", since=one.node.clock.now()))["coverage"]["complete"]

    on_nodes(test, "n1", "n2")


@pytest.mark.quick
@pytest.mark.parametrize(("node", "code"), [("own", "read_failed"), ("other", "no_answer")])
@virtual
async def test_a_slow_read_of_the_nodes_own_history_is_not_blamed_on_a_peer(node, code):
    async def never(*_):
        await asyncio.Event().wait()

    scatter = SimpleNamespace(_node_id="own", _local=SimpleNamespace(answer=never), _send=never)
    assert (await Scatter._ask(scatter, node, {}, 1)).code == code
