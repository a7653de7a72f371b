"""Lists and searches the tracker's items, a page at a time.

The caller passes a page's cursor `next` as `after`, to get the following page.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

import re
from typing import Any, Final

import msgspec

from crewlet.features.work.tracker.items import OPEN_STATES, PRIORITIES, Item, by_key, find
from crewlet.features.work.tracker.plans import status_of
from crewlet.features.work.tracker.queries import Filter, start_of
from crewlet.features.work.tracker.reads.undoing import undone_of
from crewlet.features.work.tracker.results import Listing, OpenQuestion, Summary
from crewlet.features.work.tracker.schema import position_text, time_text
from crewlet.storage.statelog.domain import Rejected, Search, Tables, Value
from crewlet.storage.statelog.search.snippet import snippet

MAX_MATCHES: Final = 1000
"""The matches that a search ranks at a time, so that the pages among them have one order."""

_TAGGED: Final = "id IN (SELECT item FROM tag WHERE kind = '{}' AND value = ?)"
_ASKED: Final = "id IN (SELECT item FROM comment WHERE ask = ? AND ask != '' AND answered_in = 0)"
_BLOCKED: Final = "IN (SELECT item FROM link WHERE link.open)"
_HAS_WORD: Final = (
    "instr(lower(title || ' ' || coalesce((SELECT text FROM body WHERE item = id), '') || ' ' ||"
    " coalesce((SELECT group_concat(text, ' ') FROM comment WHERE item = id), '')), lower(?))"
)
_TEXTS: Final = (
    "SELECT text FROM body WHERE item = ? UNION ALL SELECT text FROM comment WHERE item = ?"
)
_ORDERS: Final = {"priority": "rank, opened", "newest": "opened DESC", "changed": "changed DESC"}


def list_items(tables: Tables, args: Filter) -> Listing:
    """Return one page. Without a search index, `text` selects the items that have all its words."""
    conditions = _conditions(tables, args)
    conditions += [(_HAS_WORD, [word]) for word in args.text.split()[:20]]
    if args.after:
        conditions.append(_after(args))
    where, values = _where(conditions)
    # The inner query reads only an index, so rows are fetched for one page alone.
    order = _ORDERS[args.order]
    page = f"SELECT id FROM item WHERE {where} ORDER BY {order} LIMIT {args.limit + 1}"
    rows = tables.all(f"SELECT * FROM item WHERE id IN ({page}) ORDER BY {order}", values)
    items = [Item(*row) for row in rows[: args.limit]]
    cursor = _cursor(args, items[-1]) if len(rows) > args.limit else None
    return Listing(items=[_listed(tables, one, args.text) for one in items], next=cursor)


def search_items(tables: Tables, args: Filter, search: Search) -> Listing:
    """Return one page of the best matches of `text` that pass the filter, best first."""
    if args.after and not re.fullmatch(r"match/[0-9]{1,6}", args.after):
        raise _bad_cursor()
    start = int(args.after.partition("/")[2] or 0)
    where, values = _where(_conditions(tables, args))
    depth = MAX_MATCHES * (1 + (start + args.limit) // MAX_MATCHES)
    found = search(args.text, args.project, depth)
    may_be_cut = len(found.matches) >= depth or found.ranking == "hybrid"
    if may_be_cut and _conditions(tables, msgspec.structs.replace(args, project="")):
        # Matches that pass the filter may rank below these, so search only what passes it.
        passing = {id for (id,) in tables.all(f"SELECT id FROM item WHERE {where}", values)}
        found = search(args.text, args.project, depth, passing)
    is_partial = found.matched == "some"
    # An item that lacks a word is listed only if it is close in meaning, or if the whole result is
    # marked as a partial match. A single item has no such mark.
    ids = [one.id for one in found.matches if is_partial or one.matched == "all" or one.close]
    if (named := find(tables, args.text.upper())) is not None:
        # The index has no keys. After the item itself come only those that mention its key.
        others = (one.id for one in found.matches if one.id != named.id and one.matched == "all")
        ids = [named.id, *others]
        is_partial = False
    rows = tables.all(
        "SELECT item.* FROM (SELECT key AS ordinal, value AS found FROM json_each(?))"
        f" CROSS JOIN item ON id = found WHERE {where} ORDER BY ordinal LIMIT ? OFFSET ?",
        (msgspec.json.encode(ids).decode(), *values, args.limit + 1, start),
    )
    items = [_listed(tables, Item(*row), args.text) for row in rows[: args.limit]]
    return Listing(
        items=items,
        next=f"match/{start + args.limit}" if len(rows) > args.limit else None,
        indexing=found.indexing,
        partial_match=bool(items) and is_partial,
        ranking=found.ranking,
        unembedded=found.unembedded,
    )


def _listed(tables: Tables, item: Item, query: str) -> Summary:
    """Return the item's summary, with a snippet of its text unless its heading has every word."""
    fields = summary_of(tables, item)
    heading = f"{item.key} {item.title}".casefold()
    if not all(word in heading for word in query.casefold().split()):
        texts = (text for (text,) in tables.all(_TEXTS, (item.id, item.id)))
        fields["snippet"] = snippet("\n".join(texts), query).text
    return Summary(**fields)


def summary_of(tables: Tables, item: Item) -> dict[str, Any]:
    """Return the fields of a Summary."""
    labels = "SELECT value FROM tag WHERE item = ? AND kind = 'labels' ORDER BY value"
    waits_for = (
        "SELECT key FROM link JOIN item ON id = blocker WHERE link.item = ? AND link.open"
        " ORDER BY opened"
    )
    questions = (
        "SELECT number, author, ask FROM comment WHERE item = ? AND ask != '' AND answered_in = 0"
        " ORDER BY number LIMIT 20"
    )
    return {
        "key": item.key,
        "title": item.title,
        "project": item.project,
        "state": item.state,
        "assignee": item.assignee or None,
        "priority": item.priority,
        "due": item.due or None,
        "labels": [label for (label,) in tables.all(labels, (item.id,))],
        "waits_for": [key for (key,) in tables.all(waits_for, (item.id,))],
        "questions": [OpenQuestion(*row) for row in tables.all(questions, (item.id,))],
        "version": item.version,
        "changed_at": time_text(item.changed_us),
        "changed_by": item.changed_by,
        "plan": status_of(tables, item) or msgspec.UNSET,
        "undone": undone_of(tables, item.id) or msgspec.UNSET,
    }


def _conditions(tables: Tables, args: Filter) -> list[tuple[str, list[Value]]]:
    """Turn the filter into conditions.

    By default only open items are listed, but a search by text, reference or open question covers
    all.
    """
    optional = (
        ("project = ?", args.project),
        ("assignee = ?", args.assignee),
        ("parent = ? AND parent != ''", args.parent and by_key(tables, args.parent).id),
        ("due <= ? AND due != ''", args.due_by),
        (_TAGGED.format("labels"), args.label),
        (_TAGGED.format("references"), args.reference),
        (_ASKED, args.asked_of),
    )
    conditions: list[tuple[str, list[Value]]] = [(sql, [value]) for sql, value in optional if value]
    state = args.state or ("all" if args.text or args.reference or args.asked_of else "open")
    if state != "all":
        # The `+` keeps SQLite off the index by assignee, with which it would sort all open items.
        column = "open" if args.assignee or args.unassigned else "+open"
        conditions.append((f"{column} = ?", [int(state in ("open", *OPEN_STATES))]))
    elif args.assignee:
        # Always true. It lets SQLite use the index by assignee, whose first column is `open`.
        conditions.append(("open IN (0, 1)", []))
    if state not in ("all", "open", "closed"):
        conditions.append(("state = ?", [state]))
    if args.unassigned:
        conditions.append(("assignee = ''", []))
    if args.blocked is not None:
        conditions.append((f"id {_BLOCKED}" if args.blocked else f"id NOT {_BLOCKED}", []))
    return conditions


def _where(conditions: list[tuple[str, list[Value]]]) -> tuple[str, list[Value]]:
    values = [value for _, given in conditions for value in given]
    return " AND ".join(sql for sql, _ in conditions) or "1", values


def _cursor(args: Filter, last: Item) -> str:
    """Return the cursor after the item `last`, such as `high/POSITION` or `newest/POSITION`.

    It names a place in the order and not an offset, so that changes between two pages skip no item.
    """
    cursor_token = position_text(last.changed if args.order == "changed" else last.opened)
    return f"{last.priority if args.order == 'priority' else args.order}/{cursor_token}"


def _after(args: Filter) -> tuple[str, list[Value]]:
    """Turn the cursor in `args.after` into a condition. Raises Rejected if it does not fit."""
    kind, _, cursor_token = args.after.partition("/")
    try:
        position = start_of(cursor_token)
    except ValueError:
        raise _bad_cursor() from None
    if not cursor_token or kind not in (PRIORITIES if args.order == "priority" else (args.order,)):
        raise _bad_cursor()
    if args.order == "priority":
        return "(rank, opened) > (?, ?)", [PRIORITIES.index(kind), position]
    return ("opened < ?" if args.order == "newest" else "changed < ?"), [position]


def _bad_cursor() -> Rejected:
    return Rejected("bad_cursor", "`after` must be the `next` of a list with the same order")
