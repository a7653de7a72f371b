"""Describes a recorded event in one line of the `events` table."""

from typing import Final

from msgspec.structs import replace

from crewlet.events import Event, types
from crewlet.storage.event_store.rows import row_of

ANSWER_SHOWN: Final = 300
"""Characters of an answer in the table. `-o json` has all of it."""


def describe(event: Event) -> str:
    match event.type:
        case types.INBOUND_DELIVERY:
            return _delivery(event)
        case types.NOTIFICATION_SKIPPED:
            return _skip(event)
        case types.AGENT_TURN_COMPLETED if answer := event.value("answer", str, ""):
            line = " ".join(answer.split())
            more = "..." if len(line) > ANSWER_SHOWN else ""
            work = " ".join(event.value("work", str, "").split())
            summary = f"{event.summary} [{work}]" if work else event.summary
            return f"{summary}: {line[:ANSWER_SHOWN]}{more}"
        case types.AGENT_TURN_STARTED if woken_as := event.value("woken_as", str, ""):
            sender = event.value("woken_by", str, "")
            attempt = event.value("attempt", int, 1)
            text = f"{event.actor}: turn started by {woken_as}"
            text += f" from {sender}" if sender else ""
            return text + (f", attempt {attempt}" if attempt > 1 else "")
        case types.LLM_UNAVAILABLE | types.TURN_GUARD_BREACH | types.TURN_TRIGGER_SKIPPED:
            return _joined(event.summary, event.value("reason", str, ""))
    row = row_of(_without_default_summary(event))  # a row's summary names the seat
    return event.summary if row is None else row.summary


def _without_default_summary(event: Event) -> Event:
    """Remove the body's `summary` if it is the node's default, which has only actor and type."""
    bare = replace(event, body={key: raw for key, raw in event.body.items() if key != "summary"})
    return bare if bare.summary == event.summary else event


def _delivery(event: Event) -> str:
    """Name the event as a route spells it, and the seats that it woke or why it woke none."""
    name = "/".join(filter(None, (event.source, event.value("event", str, ""))))
    if woken := event.value("woken", list, []):
        return f"{name} woke {', '.join(map(str, woken))}"
    # Here a verdict is what the source made of the webhook. `nothing`: it addresses no seat.
    verdicts = set(map(str, event.value("verdicts", list, [])))
    if not verdicts:
        why = "it was skipped"
    elif verdicts == {"nothing"}:
        why = "only a route can deliver this event, and none did"
    else:
        why = (
            "it reached no agent other than its sender by a mention, an assignment, "
            "a followed conversation or a route"
        )
    return f"{name} woke no seat: {why}"


def _skip(event: Event) -> str:
    who = ", ".join(map(str, event.value("recipients", list, [])))
    head = f"{event.source}: skipped {who}".rstrip()
    return _joined(head, event.value("reason", str, ""), event.value("detail", str, ""))


def _joined(*parts: str) -> str:
    return ": ".join(filter(None, parts))
