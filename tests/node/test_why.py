"""The rules of `why`: the state between delivery and turn, and a remedy for every problem."""

import re
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec

import crewlet.node.verbs.seats.why_rules as module
from actors.consumer.actor import UNCONFIRMED
from actors.messages import BoxState
from actors.ports import MailboxState
from crewlet import topics
from crewlet.broker.dead_letter_reads import head_of
from crewlet.broker.port import DeadLetter, Waiting
from crewlet.framework.todo import Todo
from crewlet.node.erasure.row import Progress
from crewlet.node.seats.pauses import PAUSED, Pause
from crewlet.node.verbs.seats.why_rules import Facts, ReflectMailboxState, reasons
from crewlet.turns.context import OpenQuestion
from crewlet.turns.outages.provider_health import PROVIDER
from crewlet.turns.outages.rules import Outage
from crewlet.turns.running import RunningTurn, Waker
from crewlet.turns.running_reflection import RunningReflection
from crewlet.turns.runs.active import RUN
from crewlet.turns.stages import NO_HANDLER

SOURCE = Path(module.__file__)


def facts(*, full: bool) -> Facts:
    """A seat that has received a message whose turn has not started."""
    box = BoxState(
        box="inbox",
        state="running",
        attached=True,
        quiesced=False,
        deferred=False,
        paused=False,
        holds=(),
        in_flight=1,
        running="a conversation",
    )
    mail = MailboxState(topics.inbox_of("dev"), waiting=0, in_flight=1)
    return Facts(handle="dev", node="n1", owner="n1", box=box, mail=mail, full=full)


def test_a_received_message_is_starting_if_a_slot_is_free() -> None:
    assert [reason.code for reason in reasons(facts(full=False))] == ["starting"]


def test_a_turn_waits_for_a_slot_if_all_are_taken() -> None:
    assert [reason.code for reason in reasons(facts(full=True))] == ["slot"]


def box(**changed: Any) -> BoxState:
    plain = facts(full=False).box
    assert plain is not None
    return msgspec.structs.replace(plain, **{"in_flight": 0, "running": None, **changed})


AT = datetime(2026, 12, 1, 3, 0, tzinfo=UTC)
TURN = RunningTurn("t1", "dev", "a conversation", AT)
STUCK = msgspec.structs.replace(TURN, overdue="timeout after 60 s")
REFLECTION = RunningReflection("dev", "t1", AT, "audit", is_overdue=True)
OUTAGE = Outage(since=AT, reason="503", at=AT, wait_s=5.0)
QUESTION = OpenQuestion("a2a-1", "qa", 9.0)
HELD = box(holds=(PAUSED, UNCONFIRMED, PROVIDER, "setup", "budget", RUN, NO_HANDLER, "new key"))


def seen(**changed: Any) -> Facts:
    return Facts(**{"handle": "dev", "node": "n1", "owner": "n1", "box": box(), **changed})


def states(*, in_flight: int) -> MailboxState:
    return MailboxState(topics.inbox_of("dev"), waiting=0, in_flight=in_flight)


ASKED = Todo(kind="asked", id="ENG-1", handle="dev", conversation="", since=AT, text="Which?")

SITUATIONS = (
    seen(questions=(ASKED,)),
    facts(full=False),
    facts(full=True),
    seen(mail=states(in_flight=0)),
    seen(stopping=True, connected=False, behind="revision 2: no"),
    seen(owner=None, box=None),
    seen(owner=None, box=None, barred=["n1: it has no label gpu"]),
    seen(owner="n2", box=None),
    seen(box=None),
    seen(box=box(attached=False, quiesced=True, deferred=True)),
    seen(box=box(paused=True)),
    seen(box=box(paused=True), draining=True),
    seen(box=HELD, pause=Pause(paused=True, by="ann", at=AT), outage=OUTAGE),
    seen(erasures=(Progress(id="e1", handle="dev", conversation="chat:ada", at=AT),)),
    seen(turn=STUCK),
    seen(
        reflecting=ReflectMailboxState(running=REFLECTION, running_s=2000, turns=3, oldest_s=2000)
    ),
    seen(
        dead=1,
        last_dead=head_of(DeadLetter("1", topics.inbox_of("dev"), "no", 25, AT, "m1", b"")),
        dead_shared=1,
    ),
    seen(turn=TURN, waker=Waker("qa", 99, 100)),
    seen(mail=states(in_flight=1), oldest=Waiting(1, AT, "m1", b"", True), asked=(QUESTION,)),
)
"""Together these produce every reason."""

WELL = {"working", "idle", "starting", "moving", "mail", "retry"}
"""Reasons that need no action."""


def test_every_problem_has_a_remedy() -> None:
    """Each names a command or ends by itself. `removed` does not come from the rules."""
    texts = {reason.code: reason.text for each in SITUATIONS for reason in reasons(each)}
    assert set(texts) | {"removed"} == set(re.findall(r'Reason\(\s*"(\w+)"', SOURCE.read_text()))
    for code in set(texts) - WELL:
        assert "`crewlet " in texts[code] or "by itself" in texts[code], texts[code]


def test_an_outage_is_not_also_reported_as_a_deferral() -> None:
    down = seen(box=box(holds=(PROVIDER,), deferred=True), outage=OUTAGE)
    assert {reason.code for reason in reasons(down)} & {"provider", "deferred"} == {"provider"}
    assert "deferred" in [reason.code for reason in reasons(seen(box=box(deferred=True)))]
