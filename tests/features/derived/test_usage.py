"""Usage on whole nodes with an in-memory broker, in virtual time."""

import asyncio
from datetime import UTC, date, datetime, timedelta

import msgspec
import pytest

from actors.system import LoopClock, run_virtual
from crewlet.broker.memory import MemoryBroker
from crewlet.common.chores import Chores
from crewlet.events import Event, Trace
from crewlet.features.spending.usage import counting
from crewlet.features.spending.usage.feature import SPEC
from crewlet.features.spending.usage.publisher import UsagePublisher
from crewlet.features.spending.usage.table import UsageTable
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.statelog.derived import MAX_RECORD_BYTES, DerivedCopy, DerivedLog
from tests.node.operated import COMPANY
from tests.storage.statelog.served import on_fleet

DAY_S = 86_400
SHARED = ("tokens", "input_tokens", "cached_tokens", "output_tokens", "cost_usd")


async def spending(turn):
    async with turn.phase("work") as phase:
        phase.add_round("big", input_tokens=1000, cached_tokens=10, output_tokens=7, cost_usd=0.01)
        phase.add_round("unpriced", input_tokens=5)
    async with turn.phase("summary", auxiliary=True) as phase:
        phase.add_round("small", input_tokens=100, cost_usd=0.0003)
    return "done"


async def usage(node, **params):
    answer = await node.read("/usage", **params)
    assert answer.status_code == 200, answer.text
    return answer.json()


def column(answer, name):
    return {row["key"]: row[name] for row in answer["rows"]}


@pytest.mark.certifies(235, 670)
def test_the_total_equals_spend_and_stays_when_a_node_has_left():
    async def test(fleet):
        company = f"{COMPANY}project: ENG\n"
        nodes = [await fleet.start(id, company, spending) for id in ("n1", "n2", "n3")]
        await asyncio.sleep(60)
        for seat in ("dev", "ops", "dev"):
            await nodes[0].file_item(assignee=seat)
        await asyncio.sleep(10)
        spend = (await nodes[0].read("/spend")).json()
        assert spend["total"]["rounds"] == 9
        leaving = next(n for n in nodes if n.node.node_id == n.node.fleet.owner_of("dev"))
        await leaving.node.stop()
        await asyncio.sleep(61)
        for node in set(nodes) - {leaving}:
            for by, name in (("seat", "by_seat"), ("model", "by_model"), ("item", "by_work_item")):
                answer = await usage(node, by=by)
                for field in SHARED:
                    assert column(answer, field) == {row["key"]: row[field] for row in spend[name]}
                    assert answer["total"][field] == spend["total"][field]
            assert (await node.read("/spend")).json()["total"]["rounds"] < 9
        assert list(answer["horizon"]) == ["n1", "n2", "n3"] and answer["current"]
        assert answer["total"]["unpriced_requests"] == 3
        assert column(await usage(node, by="outcome"), "turns") == {"ack": 3}
        assert column(await usage(node, by="purpose"), "requests") == {"turn": 6, "summary": 3}
        assert column(await usage(node, seat="dev"), "turns") == {"dev": 2}

    on_fleet(test)


@pytest.mark.certifies(234)
@pytest.mark.parametrize(
    ("params", "status", "words"),
    [
        ({"read_level": "linearizable"}, 400, "no node can vouch"),
        ({"by": "colour"}, 400, "colour"),
        ({"days": 182}, 400, "181"),
        ({"until": "0001-01-01"}, 400, "is kept from"),
        ({"since": "9999-12-31"}, 400, "is after the last"),
        ({"seat": "deev"}, 404, "dev, ops"),
    ],
)
def test_a_wrong_question_is_refused_with_the_reason(params, status, words):
    async def test(fleet):
        answer = await (await fleet.start(company=COMPANY)).read("/usage", **params)
        assert (answer.status_code, words in answer.text) == (status, True), answer.text

    on_fleet(test)


def test_without_its_log_a_node_refuses_or_marks_the_answer_and_raises_an_alarm():
    async def test(fleet):
        node = await fleet.start(company=COMPANY, turn=spending)
        fleet.logs.quorum = False
        await node.ask("send", handle="dev", text="hi")
        await asyncio.sleep(400)
        assert (await node.read("/usage")).json()["error"] == "no_quorum"
        assert [alarm["code"] for alarm in await node.ask("alarms")] == ["usage_unpublished"]
        fleet.logs.quorum = True
        await asyncio.sleep(70)
        assert (await usage(node))["total"]["turns"] == 1 and not await node.ask("alarms")
        fleet.logs.quorum = False
        answer = await usage(node)
        assert (answer["total"]["turns"], answer["current"]) == (1, False)

    on_fleet(test)


class Rig:
    """One event store, its publisher and a copy."""

    def __init__(self):
        self.broker, self.zone, self.count = MemoryBroker(), "UTC", 0
        self.clock = LoopClock(asyncio.get_running_loop())
        self.client = self.broker.client("n1")
        self.log = DerivedLog(SPEC, self.client.logs, self.clock)
        self.table = UsageTable()
        self.copy = DerivedCopy(self.log, self.table)
        self.lose_store()

    def lose_store(self):
        self.store = EventStore(None, self.clock)
        self.restart()

    def restart(self, node="n1"):
        self.node = node
        self.publisher = UsagePublisher(self.log, self.store, node, lambda: self.zone)

    def add(self, type="agent_turn_completed", at=None, **body):
        self.count += 1
        at = at or self.clock.now() + timedelta(microseconds=self.count)
        event = Event.new(
            type,
            id=f"e{self.count}",
            at=at,
            trace=Trace.joined(""),
            body={"agent_role": "dev", **body},
        )
        self.store.add(event.stamped(self.node))

    async def rows(self, by="seat", field="turns"):
        await self.publisher.publish()
        self.copy.start(Chores(self.log.clock))
        assert await self.copy.catch_up(5)
        sums = await self.table.sums(by, date.min, date.max, "", str)
        return {row.key: getattr(row, field) for row in sums.rows}


def on_rig(test):
    async def main():
        rig = Rig()
        await rig.client.start()
        await test(rig)

    run_virtual(main)


def test_the_first_start_publishes_old_days_and_later_ones_only_changes():
    async def test(rig):
        for days in range(20):
            rig.add(at=rig.clock.now() - timedelta(days=days))
        assert list((await rig.rows("day")).values()) == [1] * 20
        before = (await rig.log.ensure()).last
        rig.restart()
        await rig.rows()
        assert (await rig.log.ensure()).last == before
        rig.add(at=rig.clock.now() - timedelta(days=15))  # as a leaf hands it over
        assert await rig.rows() == {"dev": 21}
        assert (await rig.log.ensure()).last == before + 2

    on_rig(test)


@pytest.mark.certifies(670)
def test_a_lost_event_store_erases_nothing_and_later_work_still_counts():
    async def test(rig):
        for _ in range(5):
            rig.add()
        assert await rig.rows() == {"dev": 5}
        rig.lose_store()
        for total in (6, 7):
            rig.add()
            assert await rig.rows() == {"dev": total}
            rig.restart()

    on_rig(test)


@pytest.mark.certifies(670)
def test_a_renamed_node_counts_nothing_twice():
    async def test(rig):
        rig.add()
        await rig.rows()
        rig.add()
        for total, node in enumerate(("a", "a", "b", "n1"), 3):
            rig.restart(node)
            rig.add()
            assert await rig.rows() == {"dev": total}

    on_rig(test)


@pytest.mark.certifies(670)
def test_days_are_the_companys_and_a_new_zone_counts_no_event_twice():
    async def test(rig):
        await asyncio.sleep(5 * DAY_S)
        day = rig.clock.now().date() - timedelta(days=3)
        rig.zone = "Asia/Tokyo"
        for hour in (14, 15):
            rig.add(at=datetime(day.year, day.month, day.day, hour, tzinfo=UTC))
        assert await rig.rows("day") == {str(day): 1, str(day + timedelta(days=1)): 1}
        rig.zone = "America/Los_Angeles"
        rig.restart()
        for hours in range(0, 72, 6):
            rig.add(at=datetime(day.year, day.month, day.day, tzinfo=UTC) + timedelta(hours=hours))
        assert await rig.rows() == {"dev": 14}

    on_rig(test)


def test_reads_loads_and_fires_are_counted_and_odd_events_are_not():
    async def test(rig):
        pages = [{"id": "1", "container": "eng", "title": "Runbook"}]
        for via in ("get_page", "prefetch", "search"):
            rig.add("knowledge_read", via=via, pages=pages)
        rig.add("knowledge_read", pages=7)
        rig.add("skill_used", skill="release")
        for outcome in ("fired", "skipped_catchup"):
            rig.add("scheduled_task_fired", schedule="daily", outcome=outcome)
        rig.add(at=datetime(9999, 12, 31, tzinfo=UTC))
        await rig.log.put(rig.log.subject("n9", "2030-01-01", "dev"), b"\xff", 0)
        assert await rig.rows("page", "reads") == {"eng/Runbook": 2}
        assert await rig.rows("skill", "loads") == {"release": 1}
        assert await rig.rows("schedule", "fires") == {"daily": 1}
        assert await rig.rows() == {"dev": 0}

    on_rig(test)


def test_a_list_keeps_its_largest_entries_and_a_record_its_limit():
    async def test(rig):
        for number in (*range(1200), 700):
            rig.add("skill_used", skill=f"s{number}")
        rows = await rig.rows("skill", "loads")
        assert (len(rows), rows["s700"], rows["(other)"]) == (201, 2, 1000)
        for number in range(200):
            key = f"{number}" + "\x01" * 400
            rig.add("knowledge_read", pages=[{"title": key}])
            rig.add("scheduled_task_fired", schedule=key, outcome="fired")
            rig.add(outcome=key)
        assert sum((await rig.rows("page", "reads")).values()) == 200
        largest = max(rig.broker.logs.get(SPEC.stream).entries, key=lambda one: len(one.body))
        assert len(largest.body) <= MAX_RECORD_BYTES
        assert len(msgspec.json.decode(largest.body)["by"]["page"]) == 101

    on_rig(test)


def test_a_days_count_does_not_grow_with_its_items(monkeypatch):
    monkeypatch.setattr(counting, "MAX_COUNTED", 10)

    async def test(rig):
        for number in (0, *range(50)):
            rig.add("skill_used", skill=f"s{number}")
        rows = await rig.rows("skill", "loads")
        assert (len(rows) <= 10, rows["s0"], sum(rows.values())) == (True, 2, 51)

    on_rig(test)


def test_old_days_leave_the_log_and_the_copy():
    async def test(rig):
        rig.add()
        await rig.rows()
        await asyncio.sleep(184 * DAY_S)
        rig.add()
        assert await rig.rows() == {"dev": 1}
        assert len(rig.broker.logs.get(SPEC.stream).entries) == 2

    on_rig(test)
