"""Property: every accepted event is completed at most once, and none disappears unrecorded."""

import asyncio
from typing import Any, Literal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import Raw, Struct, structs

from actors.delivery import Defer, Nak
from crewlet import topics
from crewlet.events import Event, Trace, decode, types
from crewlet.turn import Abandon, Answered, Turn
from tests.node.conversing import Talk, talking

pytestmark = pytest.mark.slow

type End = Literal["ack", "nak", "raise", "defer", "abandon", "shown"]

CONVERSATIONS = ("slack:C9:1718.001", "slack:D1", "")
QUIET_S = 3600.0


class Planned(Struct, frozen=True):
    """One event: its delay after the previous one, its conversation, whether it is malformed, and
    the duration and outcomes of its turns. After the planned outcomes, turns ack."""

    pause_s: float
    conversation: int
    broken: bool
    takes_s: float
    ends: tuple[End, ...]
    twice: bool


ENDS = st.sampled_from(("ack", "nak", "raise", "defer", "abandon", "shown"))
STREAM = st.lists(
    st.builds(
        Planned,
        st.sampled_from((0.0, 0.5, 3.0)),
        st.sampled_from((0, 0, 1, 2)),
        st.sampled_from((False, False, False, True)),
        st.sampled_from((0.0, 2.0)),
        st.lists(ENDS, max_size=3).map(tuple) | st.just(("nak",) * 30),
        st.booleans(),
    ),
    min_size=1,
    max_size=12,
)


def event(n: int, planned: Planned, at: Any) -> Event:
    """Build a chat message for dev. A broken one has a sender that is not a string."""
    key = CONVERSATIONS[planned.conversation]
    notification = {"source": "slack", "event_type": "message", "body": f"text {n}"}
    sender: object = {} if planned.broken else "ann"
    made = Event.new(
        types.EXTERNAL_NOTIFICATION,
        id=f"e{n}",
        at=at,
        trace=Trace.root(),
        source="slack",
        payload={"partition_key": key, "conversation_identity": key} if key else {},
        body={"notification": {**notification, "sender": sender, "occurrence": f"m{n}"}},
    )
    assert isinstance(made.body["notification"], Raw)
    return made


class ScriptedHandler:
    """A handler that ends each turn with the next planned outcome of its events."""

    def __init__(self, talk: Talk, stream: list[Planned]) -> None:
        self._talk = talk
        self._ends = {f"e{n}": list(planned.ends) for n, planned in enumerate(stream)}
        self._takes = {f"e{n}": planned.takes_s for n, planned in enumerate(stream)}

    async def work(self, turn: Turn) -> Any:
        ids = [one.id for one in turn.events]
        await asyncio.sleep(max(self._takes[id] for id in ids))
        end = next((self._ends[id].pop(0) for id in ids if self._ends[id]), "ack")
        match end:
            case "nak":
                return Nak("no")
            case "raise":
                raise RuntimeError("no")
            case "defer":
                return Defer("not now", retry_after_s=1.0)
            case "abandon":
                return Abandon("given up")
            case "shown":
                return Answered("all of it", tuple(f"m{n}" for n in range(0, 12, 2)))
        return "done"


async def publish(talk: Talk, stream: list[Planned]) -> list[str]:
    """Publish the stream, some events twice, and return the event ids."""
    accepted = []
    for n, planned in enumerate(stream):
        await asyncio.sleep(planned.pause_s)
        one = event(n, planned, talk.node.clock.now())
        await talk.node.queue.publish(topics.inbox("dev"), one)
        if planned.twice:
            await talk.node.queue.publish(topics.inbox("dev"), one, message_id=f"again-{n}")
        accepted.append(one.id)
    return accepted


async def results(talk: Talk, accepted: list[str]) -> dict[str, list[str]]:
    """Return the recorded results of each event: ack, abandon, skipped or dead."""
    found: dict[str, list[str]] = {id: [] for id in accepted}
    for id, outcomes in (await talk.outcomes()).items():
        found[id] += [outcome for outcome in outcomes if outcome in ("ack", "abandon")]
    for skip in await talk.recorded(types.TURN_TRIGGER_SKIPPED):
        found[skip.value("trigger_id", str, "")].append("skipped")
    for letter in await talk.node.broker.dead_letters(100):
        found[decode(letter.body).id].append("dead")
    return found


@pytest.mark.certifies(79, 80, 88, 89, 92, 94, 106)
@settings(max_examples=20, deadline=None, derandomize=True)
@given(stream=STREAM, moves=st.booleans())
def test_every_event_is_completed_once_or_recorded_as_failed(
    stream: list[Planned], moves: bool
) -> None:
    async def play(talk: Talk) -> None:
        talk.work = ScriptedHandler(talk, stream).work
        accepted = await publish(talk, stream)
        if moves:
            await talk.moved("n2")
        await asyncio.sleep(QUIET_S)
        waiting = await talk.waiting()
        for id, seen in (await results(talk, accepted)).items():
            assert seen.count("ack") <= 1, f"{id} was acked twice: {seen}"
            assert seen or waiting, f"{id} is gone without a trace"
        assert waiting == 0, "the inbox is empty after an hour"

    talking(play)


def test_a_fixed_stream_reaches_every_kind_of_result() -> None:
    """Its messages are merged, split, abandoned and dead-lettered."""
    fine = Planned(0.0, 0, False, 2.0, (), False)
    stream = [
        structs.replace(fine, conversation=2, ends=("nak",) * 30),
        fine,
        fine,
        fine,
        structs.replace(fine, pause_s=10.0),
        structs.replace(fine, broken=True),
        fine,
        structs.replace(fine, conversation=1, ends=("abandon",)),
    ]

    async def play(talk: Talk) -> None:
        talk.work = ScriptedHandler(talk, stream).work
        accepted = await publish(talk, stream)
        await asyncio.sleep(QUIET_S)
        found = await results(talk, accepted)
        assert found["e0"] == ["dead"]
        assert "abandon" in found["e7"] and "skipped" in found["e7"]
        assert await talk.recorded(types.NOTIFICATIONS_COALESCED)
        assert any("event:" in turn.conversation.partition_key for turn in talk.turns)

    talking(play)
