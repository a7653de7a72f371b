"""Decides which comments and edits on a goal may change the task of its parts. No I/O.

A goal is an item that is split into parts. "Thanks!" and a yes change nothing; all else by a person
may.
"""

from collections.abc import Iterable
from functools import partial

from crewlet.company import Company
from crewlet.features.approvals.grammar import read_comment
from crewlet.features.approvals.names import own_names
from crewlet.features.work.tracker.reads.surroundings import Addition
from crewlet.framework.domains.seats import is_agent


def words_among(additions: Iterable[Addition], company: Company) -> list[Addition]:
    """Return people's edits, and their comments that are more than courtesy or a yes."""
    of_people = (one for one in additions if one.act.is_by_person(partial(is_agent, company)))
    return [one for one in of_people if one.act.field != "comment" or _is_words(one, company)]


def _is_words(comment: Addition, company: Company) -> bool:
    if comment.is_yes:
        return False
    meaning = read_comment(comment.text, own_names(company, comment.assignee)).meaning
    return meaning != "courtesy" or comment.is_answer
