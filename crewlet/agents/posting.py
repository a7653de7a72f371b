"""Decides whether the node posts a turn's answer. No I/O."""

from typing import Final

from crewlet.company import Company
from crewlet.events import types
from crewlet.sources.native import TRACKER
from crewlet.turns.context import conversation_in, runs_model
from crewlet.turns.contract.turn import Turn

RESULT_POSTED: Final = """\
Your answer is posted on the item only if you push to it, or set it to review, done or dropped. \
Otherwise people see only what you write with a tool."""


def posts_answer(company: Company, turn: Turn) -> bool:
    """Whether the node posts the turn's answer where its message came from.

    The key `answers` decides. Without it, the answer of an `agent` or a `program` is posted if an
    item of the tracker has addressed the seat.
    """
    handle = turn.seat.handle
    if company.posts_answers(handle):
        return True
    if handle in company.posting.recording or not _for_an_item(turn):
        return False
    return is_agent_or_program(company, turn)


def posts_result(company: Company, turn: Turn) -> bool:
    """Whether an answer that `posts_answer` leaves out is posted if it is the item's result.

    For example, a colleague's comment addresses no seat, but may still lead to a new commit.
    """
    if turn.seat.handle in company.posting.recording or posts_answer(company, turn):
        return False
    return conversation_in(turn).startswith(f"{TRACKER}:") and is_agent_or_program(company, turn)


def is_agent_or_program(company: Company, turn: Turn) -> bool:
    """Whether an `agent` or a `program` runs the turn."""
    seat = company.seat(turn.seat.handle)
    spec = None if seat is None else company.handler_of(seat)
    return spec is not None and bool(spec.program or (spec.agent and runs_model(turn)))


def _for_an_item(turn: Turn) -> bool:
    """Whether the turn is in an item's conversation, and an event there is meant for the seat.

    The end of a run and a colleague's answer count, because they continue the seat's own turn.
    """
    return conversation_in(turn).startswith(f"{TRACKER}:") and any(
        event.addressed or event.type != types.EXTERNAL_NOTIFICATION for event in turn.events
    )
