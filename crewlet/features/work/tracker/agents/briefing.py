"""Tells a model that works on an item how to finish it and how to ask about it. No I/O."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from crewlet.agents.prompt import FeatureBriefing
from crewlet.company import Company
from crewlet.company.sections.tool_settings import PRIVATE, is_for_insiders
from crewlet.features.work.tracker.lookup import item_of
from crewlet.sources.native import BEGINS, PART, UNBLOCKED, UNCLAIMED
from crewlet.turns.contract.turn import Turn, state_of
from crewlet.turns.messages.outsiders import serves_outsider

if TYPE_CHECKING:
    from crewlet.features.work.tracker.reads.surroundings import Surroundings


def briefing_for_item(
    company: Company,
    turn: Turn,
    people: Sequence[str] = (),
    surroundings: Surroundings | None = None,
) -> FeatureBriefing:
    """Return what the turn is told about its item: what to do, and how to ask a person.

    `people` are those whom it may ask, by default the seat's approvers. `surroundings` has the
    item's blockers and the items above it. A turn that cannot write to the tracker is told only
    about those.
    """
    handle = turn.seat.handle
    key = item_of(turn)
    notes = FeatureBriefing()
    if surroundings is not None:
        from crewlet.features.work.tracker.agents.item_notes import (
            notes_on,  # only with a `project`
        )

        notes = notes_on(key, surroundings, company)
    setting = company.work_tools.get(handle, PRIVATE)
    is_withheld = is_for_insiders(setting, writes=True) and serves_outsider(turn)
    if not key or setting in ("read", "none") or is_withheld:
        return notes
    # An event has PART if it tells the assignee of a parent item about one of its children.
    is_about_parts = all(PART in event.metadata for event in turn.events)
    must_wait = surroundings is not None and bool(surroundings.waits_for) and not is_about_parts
    # A seat that reviews, only plans, or has a blocked item is not told to do the item's work.
    may_work = not (state_of(turn).reviews or state_of(turn).tool_limit or must_wait)
    sentences = [_instruction_for_task(company, turn, key)] if may_work else []
    sentences.append(notes.instructions)
    if surroundings and surroundings.has_open_parts and not is_about_parts:
        sentences.append(
            f"Running parts do not see a comment on {key} or an edit of it until their next turn. "
            "If one changes a part, comment on that part."
        )
    if people := people or company.approvers_of(handle):
        sentences.append(
            f'To ask a person, call `work_comment` with ask "{people[0]}", and end your turn.'
        )
    return FeatureBriefing(" ".join(filter(None, sentences)), notes.data)


def _instruction_for_task(company: Company, turn: Turn, key: str) -> str:
    """Return what to do with the item `key`, which depends on why the seat was woken."""
    reasons = {event.metadata.get("reason") for event in turn.events}
    are_parts = [PART in event.metadata for event in turn.events]
    if any(are_parts) and UNBLOCKED in reasons:
        return (
            f"Compare the results of the parts with what {key} asks for. File what is missing "
            f"as new parts. If nothing is missing or open, set {key} to done with `work_update`."
        )
    if all(are_parts):
        return (
            f"A part of {key} has closed. Act only if its result changes what is left; if not, end "
            "your turn. The other parts go on by themselves, and each wakes you when it closes."
        )
    if any(BEGINS in event.metadata for event in turn.events):
        return (
            f"The parts of the plan have begun, and each wakes you when it closes. If the plan "
            f"leaves work on {key} itself to you, do that now. Otherwise end your turn, or set "
            f"{key} to done if no part is below it."
        )
    text = f"If {key} is yours, do its work, then set its state with `work_update`."
    if UNCLAIMED in reasons:
        text = f"{key} has no assignee. Assign it with `work_update`, or take it and do its work."
    if UNCLAIMED in reasons or turn.seat.manages:
        text += (
            f' To split it, file parts with parent "{key}" and an assignee, and leave it open: '
            "each part wakes you here when it closes."
        )
        if any(one.check and one.merges for one in company.workspaces.values()):
            text += (
                " File parts for changes, and ask for findings with `a2a_ask`: a developer's part "
                "that changes no file waits for a person."
            )
    return text
