"""The reads of the tracker. Each is a `Question`: a function of the tables of a node's copy.

Each also declares the projects or items whose records can change its answer. If the node
cannot apply a record, only the reads that depend on that record are affected. A read that declares
none depends on the whole log.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from crewlet.features.work.tracker.arguments import Arguments
from crewlet.features.work.tracker.budgets import LIMITS, covering, has_guessed_cost, parts_cost
from crewlet.features.work.tracker.eligibility import ELIGIBILITY
from crewlet.features.work.tracker.items import (
    OPEN_STATES,
    PARTS,
    Item,
    body_of,
    by_id,
    by_key,
    former_keys_of,
    paths_of_key,
    tags_of,
)
from crewlet.features.work.tracker.links import blockers_of, dependents_of
from crewlet.features.work.tracker.priorities import PRIORITY_OF
from crewlet.features.work.tracker.queries import (
    Changes,
    Filter,
    ItemHistory,
    LabelsWith,
    LoadOf,
    OneItem,
    Show,
    start_of,
)
from crewlet.features.work.tracker.reads.listing import list_items, search_items, summary_of
from crewlet.features.work.tracker.results import (
    CommentView,
    Cost,
    Detail,
    Entry,
    History,
    Labels,
    Listing,
    Load,
    Projects,
    ProjectSummary,
    Related,
    SeatLoad,
    TurnView,
)
from crewlet.features.work.tracker.schema import GUESSED_PRICE_TAG, NAME, position_text, time_text
from crewlet.storage.statelog.domain import Question, Row, Tables, Value

MAX_CHILDREN: Final = 100
MAX_TURNS: Final = 100
MAX_LATEST_CHANGES: Final = 20
EXCERPT_CHARS: Final = 200
"""The characters of an old or new body that a history shows."""

_ENTRIES: Final = "SELECT position, at_us, key, author, field, old, new, turn FROM history"


def _show(tables: Tables, args: Show) -> Detail:
    """Return all about one item: its fields, relations, comments, recent history and costs."""
    item = by_key(tables, args.key)
    item_id = (item.id,)
    from_children = "FROM item WHERE parent = ? AND parent != ''"
    children = tables.all(
        f"SELECT * {from_children} ORDER BY open DESC, opened LIMIT {MAX_CHILDREN}", item_id
    )
    latest = f"ORDER BY position DESC, n DESC LIMIT {MAX_LATEST_CHANGES}"
    history = tables.all(f"{_ENTRIES} WHERE item = ? AND field != 'comment' {latest}", item_id)
    turns = tables.all(
        "SELECT turn, seat, outcome, tokens, seconds, cost_usd, at_us FROM cost WHERE item = ?"
        f" ORDER BY at_us DESC, turn DESC LIMIT {MAX_TURNS}",
        item_id,
    )
    guessed = tags_of(tables, item, GUESSED_PRICE_TAG)
    return Detail(
        **summary_of(tables, item),
        id=item.id,
        body=body_of(tables, item),
        opened_at=time_text(item.opened_us),
        opened_by=item.opened_by,
        parent=_related([by_id(tables, item.parent)])[0] if item.parent else None,
        children=_related(Item(*row) for row in children),
        child_count=tables.all(f"SELECT count(*) {from_children}", item_id)[0][0],
        blocked_by=_related(blockers_of(tables, item)),
        blocks=_related(dependents_of(tables, item)),
        followers=sorted(tags_of(tables, item, "followers")),
        references=sorted(tags_of(tables, item, "references")),
        comments=_comments(tables, item, args),
        comment_count=tables.all("SELECT count(*) FROM comment WHERE item = ?", item_id)[0][0],
        history=[_entry(row, whole=False) for row in reversed(history)],
        turns=[_turn(row, guessed) for row in reversed(turns)],
        cost=_cost(tables, args),
        budgets=covering(tables, item),
        parts_cost_usd=parts_cost(tables, item.id) if children else 0.0,
        parts_tokens=_parts_tokens(tables, item) if children else 0,
        cost_guessed=has_guessed_cost(tables, item.id),
        former_keys=former_keys_of(tables, item),
    )


def _parts_tokens(tables: Tables, item: Item) -> int:
    """Return the tokens that were used on all items below this one."""
    sql = f"{PARTS} SELECT total(tokens) FROM part JOIN cost ON cost.item = part.id"
    return int(tables.all(sql, (item.id,))[0][0])


def _cost(tables: Tables, args: OneItem) -> Cost:
    [(turns, tokens, seconds, cost_usd)] = tables.all(
        "SELECT count(*), total(tokens), total(seconds), total(cost_usd) FROM cost WHERE item = ?",
        (by_key(tables, args.key).id,),
    )
    return Cost(turns, int(tokens), round(seconds, 3), round(cost_usd, 9))


def _related(items: Iterable[Item]) -> list[Related]:
    return [Related(item.key, item.title, item.state, item.assignee or None) for item in items]


def _turn(row: Row, guessed: frozenset[str]) -> TurnView:
    turn, seat, outcome, tokens, seconds, usd, at_us = row
    return TurnView(turn, seat, outcome, tokens, seconds, usd, time_text(at_us), turn in guessed)


def _comments(tables: Tables, item: Item, args: Show) -> list[CommentView]:
    """Return the latest comments before `args.comments_before`, oldest first."""
    rows = tables.all(
        "SELECT number, author, at_us, text, turn, ask, options, answered_in, answers, choice"
        " FROM comment WHERE item = ? AND number < ? ORDER BY number DESC LIMIT ?",
        (item.id, args.comments_before or 1 << 62, args.comments),
    )
    return [
        CommentView(
            number=number,
            by=by,
            at=time_text(at_us),
            text=text,
            turn=turn,
            ask=ask,
            options=msgspec.json.decode(options, type=tuple[str, ...]),
            answered_in=answered_in,
            answers=answers,
            choice=choice,
        )
        for number, by, at_us, text, turn, ask, options, answered_in, answers, choice in rows[::-1]
    ]


def _history(tables: Tables, args: ItemHistory) -> History:
    return _page(tables, "item = ?", [by_key(tables, args.key).id], args, args.whole)


def _changes(tables: Tables, args: Changes) -> History:
    """Return a page of the history of one project, or of all projects."""
    if not args.project:
        return _page(tables, "1", [], args, whole=False)
    moved_out = (
        "field = 'key' AND old GLOB ?"  # a move is also news in the project that the item left
    )
    where = f"(project = ? OR {moved_out})"
    return _page(tables, where, [args.project, f"{args.project}-*"], args, whole=False)


def _page(
    tables: Tables, where: str, values: list[Value], args: ItemHistory | Changes, whole: bool
) -> History:
    """Return the history after `args.since` that matches the SQL condition `where`.

    A page has the entries of at most `args.limit` records. One record can make several entries, and
    a page never ends among them. Without `whole`, old and new bodies are shortened.
    """
    start = start_of(args.since)
    where = f"WHERE {where} AND position > ?"
    positions = tables.all(
        f"SELECT DISTINCT position FROM history {where} ORDER BY position LIMIT ?",
        (*values, start, args.limit + 1),
    )
    end = positions[: args.limit][-1][0] if positions else start
    rows = tables.all(
        f"{_ENTRIES} {where} AND position <= ? ORDER BY position, n", (*values, start, end)
    )
    entries = [_entry(row, whole) for row in rows]
    return History(
        changes=entries, next=position_text(end) if end else None, more=len(positions) > args.limit
    )


def _entry(row: Row, whole: bool) -> Entry:
    position, at_us, key, by, name, old, new, turn = row
    if name == "body" and not whole:
        old, new = (
            text if len(text) <= EXCERPT_CHARS else f"{text[:EXCERPT_CHARS]}…"
            for text in (old, new)
        )
    return Entry(
        position=position_text(position),
        at=time_text(at_us),
        key=key,
        by=by,
        field=name,
        old=old or None,
        new=new or None,
        turn=turn,
    )


def _load(tables: Tables, args: LoadOf) -> Load:
    """Count each assignee's open items by state, those that are blocked, and its open questions."""
    within, values = ("project = ?", (args.project,)) if args.project else ("1", ())
    by_state = ", ".join(f"sum(state = '{state}')" for state in OPEN_STATES)
    seats = {
        assignee: SeatLoad(assignee=assignee or None, todo=todo, doing=doing, review=review)
        for assignee, todo, doing, review in tables.all(
            f"SELECT assignee, {by_state} FROM item WHERE open = 1 AND {within} GROUP BY assignee",
            values,
        )
    }
    for assignee, count in tables.all(
        "SELECT assignee, count(DISTINCT id) FROM link CROSS JOIN item ON id = link.item"
        f" WHERE link.open AND item.open AND {within} GROUP BY assignee",
        values,
    ):
        seats[assignee].blocked = count
    for ask, count in tables.all(
        "SELECT ask, count(*) FROM comment CROSS JOIN item ON id = comment.item"
        f" WHERE ask != '' AND answered_in = 0 AND {within} GROUP BY ask",
        values,
    ):
        seats.setdefault(ask, SeatLoad(assignee=ask)).asked = count
    return Load([seats[name] for name in sorted(seats, key=lambda name: (not name, name))])


def _projects(tables: Tables, args: Arguments) -> Projects:
    """Return the projects that have had items, all marked as archived.

    The tracker's rows do not know the company file. The caller clears the mark for the projects in
    it.
    """
    sql = "SELECT project, sum(open), sum(NOT open) FROM item GROUP BY project"
    counts = {key: (opened, closed) for key, opened, closed in tables.all(sql)}
    return Projects(
        [
            ProjectSummary(key, None, None, *counts.get(key, (0, 0)), archived=True)
            for (key,) in tables.all("SELECT key FROM project ORDER BY key")
        ]
    )


def _labels(tables: Tables, args: LabelsWith) -> Labels:
    """Return the labels that contain the text: an exact match first, and then the most used."""
    text = args.text.strip().lower()
    found = tables.all(
        "SELECT value FROM tag WHERE kind = 'labels' AND instr(value, ?)"
        " GROUP BY value ORDER BY value != ?, count(*) DESC, value LIMIT ?",
        (text, text, args.limit),
    )
    return Labels([label for (label,) in found])


def _whole_log(tables: Tables, args: Arguments) -> tuple[str, ...]:
    return ()


def _item_scope(tables: Tables, args: OneItem) -> tuple[str, ...]:
    return paths_of_key(tables, args.key)


def _project_scope(tables: Tables, args: Filter | Changes | LoadOf) -> tuple[str, ...]:
    """Return the project, and those from which any of its items were moved.

    A write that raced with the move of its item names only the old project as its scope.
    """
    if not args.project:
        return ()
    sql = "SELECT DISTINCT home FROM item WHERE project = ? AND home != project"
    return (args.project, *(home for (home,) in tables.all(sql, (args.project,))))


LIST: Final = Question(NAME, "list", Filter, Listing, _project_scope, list_items)
SEARCH: Final = Question(
    NAME,
    "search",
    Filter,
    Listing,
    _project_scope,
    list_items,
    search=search_items,
    ranked=True,
    meaning=lambda args: args.text,
)
COST: Final = Question(NAME, "cost", OneItem, Cost, _item_scope, _cost, point=True, light=True)
SHOW: Final = Question(NAME, "show", Show, Detail, _item_scope, _show, point=True)
HISTORY: Final = Question(NAME, "history", ItemHistory, History, _item_scope, _history, point=True)
CHANGES: Final = Question(NAME, "changes", Changes, History, _project_scope, _changes)
LOAD: Final = Question(NAME, "load", LoadOf, Load, _project_scope, _load)
LABELS: Final = Question(NAME, "labels", LabelsWith, Labels, _whole_log, _labels)
PROJECTS: Final = Question(NAME, "projects", Arguments, Projects, _whole_log, _projects)

QUESTIONS: Final[tuple[Question[Any, Any], ...]] = (
    LIST,
    SEARCH,
    COST,
    LIMITS,
    ELIGIBILITY,
    PRIORITY_OF,
    SHOW,
    HISTORY,
    CHANGES,
    LOAD,
    LABELS,
    PROJECTS,
)
