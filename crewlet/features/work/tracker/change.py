"""`Change` collects what one write did to one item, field by field.

The item's history rows, and the message that wakes its seats, are both made from it.
"""

from dataclasses import dataclass, field

from crewlet.features.work.tracker.items import Item, save
from crewlet.features.work.tracker.records import CommentRecord
from crewlet.features.work.tracker.schema import pack_position
from crewlet.storage.statelog.domain import StoredRecord, Tables
from crewlet.storage.statelog.envelope import SYSTEM, Author


def name_of(author: Author) -> str:
    """The name under which an author appears: the seat's handle if there is one."""
    return author.name if author.role == SYSTEM else author.seat or author.name


@dataclass
class Change:
    """What one record of the tracker's log did to one item.

    - `stored` is that record, with its position and time.
    - `fields` maps each changed field to its old and new text, as in `{"state": ("todo",
      "doing")}`. For a list, such as the labels, the two are the removed and the added values.
    - `comment` is the new comment, if any, and `number` is its number.
    - `asker` is the seat whose question that comment answers.
    - `unblocked` has the other items that no longer wait for any item.
    - `freed` says that this item itself no longer waits for any.
    - `released` has the items that have waited for a plan's yes, and now begin.
    - `reason` is why a plan was sent back, unless `comment` has that.
    """

    item: Item
    stored: StoredRecord
    created: bool = False
    fields: dict[str, tuple[str, str]] = field(default_factory=dict)
    mentions: tuple[str, ...] = ()
    comment: CommentRecord | None = None
    number: int = 0
    asker: str = ""
    unblocked: list[Item] = field(default_factory=list)
    freed: bool = False
    released: list[Item] = field(default_factory=list)
    reason: str = ""

    @property
    def by(self) -> Author:
        return self.stored.record.by

    def note(self, name: str, old: str, new: str) -> None:
        """Record that the field `name` went from `old` to `new`, unless they are equal."""
        if old != new:
            self.fields[name] = (old, new)

    def touch(self, tables: Tables) -> None:
        """Save the item as changed by this record."""
        self.item.changed = pack_position(self.stored.position)
        self.item.changed_us = self.stored.at_us
        self.item.changed_by = name_of(self.by)
        save(tables, self.item)

    def write_history(self, tables: Tables, first: int = 0) -> None:
        """Add a history row for each changed field, and one for the comment.

        A new item gets one `created` row in place of those for its key, title and body. The rows
        of a record are numbered, and `first` is the number of this item's first.
        """
        item = self.item
        stored = self.stored
        rows = [(name, old, new) for name, (old, new) in self.fields.items()]
        if self.created:
            others = (row for row in rows if row[0] not in ("title", "body", "key"))
            rows = [("created", "", item.title), *others]
        if self.comment is not None:
            rows.append(("comment", "", str(self.number)))
        about = (item.id, item.key, item.project, name_of(self.by), self.by.turn, stored.at_us)
        for n, row in enumerate(rows, first):
            values = (pack_position(stored.position), n, *about, *row)
            tables.execute("INSERT INTO history VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", values)
