"""Tells a model that works on an item how to finish it and how to ask about it. No I/O."""

from __future__ import annotations

from crewlet.agents.prompt import Told
from crewlet.company import Company
from crewlet.sources.native import TRACKER
from crewlet.turns.contract.turn import Turn


def item_told(company: Company, turn: Turn) -> Told:
    handle = turn.seat.handle
    source, _, key = turn.conversation.conversation_identity.partition(":")
    if source != TRACKER or company.work_tools.get(handle) in ("read", "none"):
        return Told()
    text = f"If {key} is yours, do its work, then set its state with `work_update`."
    if people := company.approvers_of(handle):
        text += f' To ask a person, call `work_comment` with ask "{people[0]}", and end your turn.'
    return Told(text)
