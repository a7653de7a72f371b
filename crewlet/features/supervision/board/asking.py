"""Turns a call of the tool `ask_person` into a comment on the turn's item.

All questions about an item are then comments, however the agent has asked them.
"""

from crewlet.agents.trust.insiders import from_insiders
from crewlet.common.redaction import redacted_for_storage
from crewlet.errors import AskRefused, StoreUnavailable
from crewlet.features.supervision.board.board import MessageFilter
from crewlet.features.work.tracker.requesters import people_to_ask
from crewlet.features.work.tracker.writes.commands import ADD_COMMENT, AddComment
from crewlet.framework.feature import Host
from crewlet.sources.native import ASK_PERSON
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SEAT, Author
from crewlet.storage.statelog.refusals import LogRefusal
from crewlet.turns.contract.turn import Turn


async def ask_on_item(host: Host, turn: Turn, key: str, question: str) -> str:
    """Ask the first of `people_to_ask` and tell the others. Return who was asked, or ''."""
    handle = turn.seat.handle
    outsider = not from_insiders(turn.events, host.company())
    by = Author(name=ASK_PERSON, role=SEAT, seat=handle, turn=turn.turn_id, outsider=outsider)
    try:
        if not (people := await people_to_ask(host, handle, key)):
            return ""
        text = redacted_for_storage(question)
        new = AddComment(key=key, text=text, ask=people[0], mentions=people[1:])
        if (await MessageFilter(host).detail(key)).has_open_question(handle, people[0], new.text):
            return people[0]  # a rerun, or the model repeats itself
        written = await host.state_logs.write(ADD_COMMENT, new, by=by)
    except LogRefusal as error:
        raise StoreUnavailable(f"cannot ask on {key}: {error}") from error
    except (Rejected, ValueError) as error:
        raise AskRefused(str(error)) from error
    if written.outcome == "unknown":
        raise StoreUnavailable(f"the broker did not confirm the question on {key}")
    return people[0]
