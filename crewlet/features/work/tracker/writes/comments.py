"""Adds a comment to an item, and closes the question that it answers."""

from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from crewlet.features.work.tracker.change import Change, name_of
from crewlet.features.work.tracker.items import Item
from crewlet.features.work.tracker.records import CommentRecord
from crewlet.storage.statelog.domain import Rejected, Tables


def add_comment(tables: Tables, change: Change, comment: CommentRecord) -> None:
    """Insert the comment under the item's next number. Raises Rejected."""
    item = change.item
    by = change.by
    [(last,)] = tables.all("SELECT max(number) FROM comment WHERE item = ?", (item.id,))
    change.comment = comment
    change.number = (last or 0) + 1
    change.mentions += comment.mentions
    if comment.answers:
        change.asker = check_answer(tables, item, comment)
        sql = "UPDATE comment SET answered_in = ? WHERE item = ? AND number = ?"
        tables.execute(sql, (change.number, item.id, comment.answers))
    written = (item.id, change.number, name_of(by), by.seat, by.turn, change.stored.at_us)
    options = msgspec.json.encode(comment.options).decode()
    content = (comment.ask, options, comment.answers, comment.choice, comment.text)
    tables.execute(
        "INSERT INTO comment VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, 0, ?)", (*written, *content)
    )


def check_answer(tables: Tables, item: Item, comment: CommentRecord) -> str:
    """Return the seat that asked. Raises Rejected unless the comment answers an open question."""
    name = f"comment {comment.answers} of {item.key}"
    sql = (
        "SELECT seat, ask, options, answered_in, author FROM comment WHERE item = ? AND number = ?"
    )
    row = tables.one(sql, (item.id, comment.answers))
    if row is None or not row[1]:
        raise Rejected("no_question", f"{name} is not a question: leave out `answers`")
    seat, _, encoded, answered_in, _ = row
    if answered_in:
        [(*_, author)] = tables.all(sql, (item.id, answered_in))
        raise Rejected(
            "answered",
            f"{author} has answered {name} in comment {answered_in}; to add to that, leave out "
            "`answers`",
            by=author,
            comment=answered_in,
        )
    options = msgspec.json.decode(encoded, type=list[str])
    if comment.choice and comment.choice not in options:
        offered = f"its options are: {', '.join(options)}" if options else "leave out `choice`"
        message = f"{comment.choice!r} is not an option of {name}; {offered}"
        raise Rejected("no_such_option", message, options=options)
    return str(seat)


def only_question(tables: Tables, item: Item, seat: str) -> int:
    """Return the number of the one open question to the seat; 0 if there are none or several."""
    sql = "SELECT number FROM comment WHERE item = ? AND ask = ? AND ask != '' AND answered_in = 0"
    rows = tables.all(sql, (item.id, seat))
    return int(rows[0][0]) if len(rows) == 1 else 0


def with_choice(
    tables: Tables, item: Item, comment: CommentRecord, *, must_choose: bool = True
) -> CommentRecord:
    """Return the answer with `choice` set, if its question has options and its text is one.

    If the text is no option and the author `must_choose`, it becomes a plain comment that mentions
    the asker, and the question stays open. The writer decides this, and not each node that applies
    the record, because nodes of every release must apply a record in the same way.
    """
    asker = check_answer(tables, item, comment)
    sql = "SELECT options FROM comment WHERE item = ? AND number = ?"
    [(encoded,)] = tables.all(sql, (item.id, comment.answers))
    options = msgspec.json.decode(encoded, type=list[str])
    if comment.choice or not options:
        return comment
    if choice := option_in(comment.text, options):
        return replace(comment, choice=choice)
    if not must_choose:
        return comment
    return replace(comment, answers=0, mentions=tuple(filter(None, (*comment.mentions, asker))))


def option_in(text: str, options: Sequence[str]) -> str:
    """Return the option that the text is, apart from case, emphasis and a full stop; or ''."""
    if text in options:
        return text
    found = [option for option in options if _bare(option) == _bare(text)]
    return found[0] if len(found) == 1 else ""


def _bare(text: str) -> str:
    return text.strip(" \t\r\n*_`\"'.!").casefold()
