"""The sums of a conversation come from its rows, and not from the body of each event."""

import random
from contextlib import suppress
from datetime import timedelta

import pytest
from msgspec.structs import replace

from actors.system import run_virtual
from crewlet.events import types
from crewlet.storage.event_store import conversation_sums
from crewlet.storage.event_store.reader import Reader
from crewlet.storage.event_store.rows import Filter, ReadTooSlow, micros, moment
from crewlet.storage.event_store.schema import DAY
from crewlet.storage.history.arguments import ConversationsArgs
from tests.storage.history.fleets import Fleet, random_attempts


@pytest.mark.certifies(3907, 4051)
@pytest.mark.quick
def test_only_the_bodies_of_spend_and_resumed_starts_are_decoded(monkeypatch):
    decoded = []
    read = conversation_sums._fields_of
    monkeypatch.setattr(
        conversation_sums, "_fields_of", lambda one: decoded.append(one) or read(one)
    )

    async def main():
        fleet = Fleet(1)

        def add(type, turn, ago_s, **body):
            of_turn = {"turn_id": turn, "agent_role": "dev", "conversation_key": "chat:long"}
            fleet.add("n0", fleet.event(f"{type}-{turn}", ago_s, type, **of_turn, **body))

        for number in range(300):
            add(types.AGENT_TURN_STARTED, f"t{number}", 1000 - number, resumed=False)
            add(types.AGENT_TURN_COMPLETED, f"t{number}", 999.5 - number, failed=number == 7)
        add(types.AGENT_PHASE_COMPLETED, "t9", 990.8, spend={"input_tokens": 5})
        add(types.AGENT_TURN_STARTED, "began elsewhere", 600, resumed=True)
        add(types.AGENT_TURN_STARTED, "compressed", 500, resumed=True, woken_by="x" * 2000)
        item = {"backend": "tracker", "id": "1", "key": "ENG-1"}
        add(types.AGENT_TURN_STARTED, "last", 400, work_item=item)
        (row,) = (await fleet.history.conversations(ConversationsArgs())).rows
        assert (row.turns, row.failed, row.tokens) == (301, 1, 5)
        assert (row.seats, row.last_turn, row.work_item) == (("dev",), "last", "tracker ENG-1")

        assert len(decoded) == 3

        add(types.AUXILIARY_SPEND, "t8", 5, spend={"input_tokens": 2})
        (row,) = (await fleet.history.conversations(ConversationsArgs())).rows
        assert (row.turns, row.tokens, len(decoded)) == (301, 7, 4)

    run_virtual(main)


@pytest.mark.parametrize("turns", [3, 300])
def test_a_later_day_adds_the_failures_and_the_spend_of_its_own_turns_only(turns):
    async def main():
        fleet = Fleet(1)

        def add(type, turn, ago_s, **body):
            event = fleet.event(f"{type}-{turn}", ago_s, type, turn_id=turn, **body)
            fleet.add("n0", event)

        keys = {f"t{number}": "chat:long" for number in range(turns)} | {"other": "chat:other"}
        for number, (turn, key) in enumerate(keys.items()):
            add(types.AGENT_TURN_STARTED, turn, 200_000 - number, conversation_key=key)
        for turn in ("t1", "other"):
            add(types.AGENT_TURN_COMPLETED, turn, 30, failed=True)
            add(types.AGENT_PHASE_COMPLETED, turn, 20, failed=True, spend={"input_tokens": 5})
            add(types.AUXILIARY_SPEND, turn, 10, spend={"input_tokens": 2})
        add(types.AUXILIARY_SPEND, "t2", 5, spend="no spend")
        rows = (await fleet.history.conversations(ConversationsArgs())).rows
        assert [(row.turns, row.failed, row.tokens) for row in rows] == [(1, 1, 7), (turns, 1, 7)]

    run_virtual(main)


def counted(events, conversation, since, floor):
    """Return the turns, failures and input tokens that the sums must have."""
    events = [one for one in events if micros(one.timestamp) >= floor]
    starts = [
        one
        for one in events
        if one.type == types.AGENT_TURN_STARTED
        and one.value("conversation_key", str, "") == conversation
        and one.timestamp >= since
    ]
    turns = {one.value("turn_id", str, "") for one in starts}
    own = [one for one in events if one.value("turn_id", str, "") in turns]
    return (
        sum(not one.value("resumed", bool, False) for one in starts),
        sum(one.value("failed", bool, False) for one in own),
        sum(one.value("spend", dict, {}).get("input_tokens", 0) for one in own),
    )


@pytest.mark.certifies(4051)
@pytest.mark.parametrize("seed", range(3))
def test_kept_sums_follow_late_events_another_period_and_a_replaced_file(seed, monkeypatch):
    monkeypatch.setattr(conversation_sums, "MIN_CACHED_TURNS", 1)

    async def main():
        fleet, rng, stored = Fleet(1), random.Random(seed), []
        store = fleet.stores["n0"]
        events = [
            replace(one, timestamp=one.timestamp - timedelta(days=rng.randrange(4)))
            for attempt in random_attempts(fleet, rng, 40)
            for one in attempt
        ]
        rng.shuffle(events)
        for event in events:
            if rng.random() < 0.03:
                store._days.remove(day := micros(event.timestamp) // DAY)
                stored = [one for one in stored if micros(one.timestamp) // DAY != day]
            fleet.add("n0", event)
            stored.append(event)
            since, floor = (fleet.now - rng.choice([5] * 9 + [1, 2]) * DAY for _ in range(2))
            wanted = Filter(conversation="a", since=moment(since))
            await store.flush()
            with suppress(ReadTooSlow):  # a read whose time is up at any point
                late = Reader(store._days, lambda: rng.random() < 0.2, lambda *failure: None)
                late.conversation(store._sums, wanted, floor)
            share = await store.conversation(wanted, floor)
            found = (share.turns, share.failed, share.spend.input_tokens) if share else (0, 0, 0)
            assert found == counted(stored, "a", moment(since), floor)

    run_virtual(main)
