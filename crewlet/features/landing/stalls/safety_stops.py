"""Asks a person on an item after the model's provider has stopped a turn on it as unsafe."""

from crewlet.agents.stops import safety_stop
from crewlet.common.wording import argument
from crewlet.features.landing.checks.people.items import ItemWriter
from crewlet.features.work.tracker.reads.progress import REMINDER_TAG
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.operation_id import derived_op_id
from crewlet.turns.ending import Ending


async def ask_on_item(host: Host, ending: Ending) -> bool:
    """If the turn had a safety stop, ask a person on its item, and return True.

    Return False too if the item is no longer the seat's, or there is no person to ask. While the
    question is open, the item gets no reminder. It is tagged like one, so any act of a person on
    the item closes it.
    """
    session = ending.state.session
    stop = session and safety_stop.stop_in(session.log.note(safety_stop.NOTE))
    item = ending.turn.work_item
    if not stop or item is None or item.backend != TRACKER:
        return False
    handle = ending.turn.seat.handle
    items = ItemWriter(host.state_logs, handle, REMINDER_TAG, outsider=False)
    person = next(iter(host.approvers_to_ask(handle)), None)
    if person is None or await items.own(item.id) is None:
        return False
    conversation = f"{TRACKER}:{item.id}"
    text = (
        f"The provider has stopped the model of {handle} as unsafe:\n\n> {stop.words}\n\n"
        f"`crewlet seat log {handle} {argument(conversation)}` shows what it did. "
        "Your comment starts a fresh session."
    )
    await items.ask(item.id, person, text, derived_op_id(stop.at, item.id, handle, step="stop"))
    return True
