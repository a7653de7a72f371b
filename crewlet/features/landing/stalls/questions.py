"""Decides whether an open question to a person on an item still matters. No I/O.

The node's own reminder about a stalled item can be such a question. It is recognised by
REMINDER_TAG, which it has in place of a turn's id.
"""

from functools import partial

from crewlet.company import Company
from crewlet.features.work.tracker.eligibility import Act
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.reads.progress import REMINDER_TAG, OpenItem
from crewlet.features.work.tracker.results import OpenQuestion
from crewlet.framework.domains.seats import is_agent, is_agent_or_program, is_person
from crewlet.sources.native import NODE


def for_people(open_item: OpenItem, company: Company) -> list[OpenQuestion]:
    """Return the questions that a person should still answer."""
    asked = () if open_item.item.state == "dropped" else open_item.item.questions
    to_people = (one for one in asked if is_person(company, one.ask))
    return [one for one in to_people if not why_moot(one, open_item, company)]


def has_only_reminders(open_item: OpenItem) -> bool:
    """Whether the item's only open questions are the node's own, about its stalling."""
    acts = (open_item.asking(one.comment) for one in open_item.item.questions)
    return all(act is not None and act.turn == REMINDER_TAG for act in acts)


def why_moot(question: OpenQuestion, open_item: OpenItem, company: Company) -> str:
    """Return why the question no longer matters, or '' if it does.

    Only questions of the node or of a model to a person are judged. Those that a person or a user's
    code has asked always stay.
    """
    item = open_item.item
    asked = open_item.asking(question.comment)
    is_ours = question.by == NODE or is_agent_or_program(company, question.by)
    if asked is None or not is_ours or not is_person(company, question.ask):
        return ""
    later = [act for act in open_item.since_questions if act.position > asked.position]
    by_people = [act for act in later if act.is_by_person(partial(is_agent, company))]
    states = [act for act in later if act.field == "state"]
    if states and item.state not in OPEN_STATES:
        # An agent cannot get rid of a question by calling its item done.
        is_decided = states[-1] in by_people or NODE in (states[-1].by, question.by)
        if is_decided or item.state == "dropped" or _has_commented(question.ask, asked, open_item):
            return f"{item.key} is {item.state}"
    if asked.turn == REMINDER_TAG and by_people:
        return f"{by_people[-1].by} has decided"
    if asked.turn == REMINDER_TAG and item.state == "review":
        return f"{item.key} is in review"
    for act in by_people:
        if act.field == "assignee" and act.old != item.assignee and question.by in (act.old, NODE):
            return f"{act.by} has reassigned {item.key}"
    return ""


def _has_commented(person: str, asked: Act, open_item: OpenItem) -> bool:
    comments = (act for act in open_item.last_acts if act.field == "comment" and act.by == person)
    return any(act.position > asked.position for act in comments)
