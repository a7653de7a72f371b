"""Builds the event that records whether a seat's answer was posted at a vendor."""

from datetime import datetime
from typing import Final

from crewlet.events import Event, Trace, types
from crewlet.events.bodies import AnswerPost
from crewlet.events.ids import derived_id
from crewlet.features.outbound.post_tool import (
    ALREADY_WROTE,
    LEFT_OUT,
    POSTED,
    SHORTENED,
    PendingPost,
)
from crewlet.turns.contract.tool import ToolResult

_REASONS: Final = {
    ALREADY_WROTE: "the turn has written the same there",
    LEFT_OUT: "no seat has asked for it, and the item has it already or has another seat's work",
    SHORTENED: "it needs too many posts, so a part before its end is left out",
}


def answer_event(
    handle: str,
    conversation: str,
    pending: PendingPost,
    result: ToolResult,
    answer: str,
    at: datetime,
    trace: Trace,
) -> Event:
    """Return `answer_posted` or `answer_not_posted`, according to the `result` of the post.

    The text of a successful result is `OUTCOME URL`. The event's id derives from the post, so a
    second attempt does not add a second event.
    """
    outcome, _, url = ("refused", "", "") if result.failed else result.text.partition(" ")
    posted = outcome == POSTED
    reason = result.text.splitlines()[-1] if result.failed else _REASONS.get(outcome, "")
    verb = "posted" if posted else "did not post all of" if outcome == SHORTENED else "did not post"
    body = AnswerPost(
        turn_id=pending.turn_id,
        agent_role=handle,
        conversation_key=conversation,
        outcome=outcome,
        url=url,
        reason="" if posted else reason,
        text="" if posted else answer,
        summary=f"{handle} {verb} its answer in {conversation}{'' if posted else f': {reason}'}",
    )
    event_type = types.ANSWER_POSTED if posted else types.ANSWER_NOT_POSTED
    event_id = derived_id(event_type, pending.marker)
    return Event.new(event_type, id=event_id, at=at, trace=trace.child(), body=body)
