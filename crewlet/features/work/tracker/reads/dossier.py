"""Answers in one read all that the node asks about an item before it merges the item's work.

The answers then show the item at one moment, and an exact read costs one write to the log.
"""

from typing import Final

from msgspec import Struct

from crewlet.features.work.tracker.eligibility import ELIGIBILITY, Eligibility, OfSeat
from crewlet.features.work.tracker.queries import ItemHistory, OneItem, Show
from crewlet.features.work.tracker.reads.ancestry import ANCESTRY, Ancestry
from crewlet.features.work.tracker.reads.questions import HISTORY, SHOW
from crewlet.features.work.tracker.results import Detail, History
from crewlet.features.work.tracker.schema import NAME
from crewlet.storage.statelog.domain import Question, Tables


class OfWork(OfSeat, kw_only=True):
    """`since` is the position up to which the seat has read the item, or ''."""

    since: str = ""


class Dossier(Struct, frozen=True):
    item: Detail
    eligibility: Eligibility
    history: History
    ancestry: Ancestry


def _dossier(tables: Tables, args: OfWork) -> Dossier:
    return Dossier(
        SHOW.run(tables, Show(key=args.key)),
        ELIGIBILITY.run(tables, args),
        HISTORY.run(tables, ItemHistory(key=args.key, since=args.since)),
        ANCESTRY.run(tables, OneItem(key=args.key)),
    )


DOSSIER: Final = Question[OfWork, Dossier](
    NAME, "dossier", OfWork, Dossier, ANCESTRY.scope, _dossier, point=True
)
