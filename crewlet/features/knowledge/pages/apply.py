"""Applies one record of the log to the tables of pages."""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from typing import Final

from msgspec import json
from msgspec.structs import astuple, replace

from crewlet.features.knowledge.pages import paragraphs, records, rows, rules, versions, wakes
from crewlet.features.knowledge.pages.records import Link, PageRecord, PurgeRecord, SpaceRecord
from crewlet.features.knowledge.pages.results import receipt
from crewlet.features.knowledge.pages.rows import Page
from crewlet.storage.statelog.corpus import stamp
from crewlet.storage.statelog.domain import Applied, Rejected, StoredRecord, Tables

_PUT_PAGE: Final = f"REPLACE INTO page VALUES ({', '.join('?' * len(Page.__struct_fields__))})"


def apply(tables: Tables, stored: StoredRecord) -> Applied:
    kind = stored.record.kind
    body = stored.record.body
    if kind == records.PAGE:
        return _page(tables, json.decode(body, type=PageRecord), stored)
    if kind == records.PURGE:
        return _purge(tables, json.decode(body, type=PurgeRecord))
    if kind == records.SPACE:
        space = json.decode(body, type=SpaceRecord)
        tables.execute("REPLACE INTO space VALUES (?, ?, ?)", astuple(space))
        return Applied({"space": space.key})
    raise ValueError(f"unknown kind of record: {kind[:64]!r}")


def _page(tables: Tables, record: PageRecord, stored: StoredRecord) -> Applied:
    """Apply a change of one page: update its rows, add a revision, and wake its followers."""
    old = rows.by_id(tables, record.id) or Page(record.id)
    if old.version != record.version:
        raise Rejected("version_mismatch", f"page {record.id} is not at version {record.version}")
    if record.review_due:
        tables.execute("UPDATE page SET review_sent = 1 WHERE id = ?", (old.id,))
        return Applied(receipt(old), (wakes.review_due(old),))
    new = replace(
        rules.moved(old, record),
        owner=old.owner if record.owner is None else record.owner,
        review_by=old.review_by if record.review_by is None else record.review_by,
    )
    rules.check(tables, old, new)
    _follow(tables, record, stored.record.by.seat)
    changes = _changes(old, new, record)
    if not changes:
        return Applied(receipt(old))
    new, passage = _revise(tables, old, new, record, stored)
    by = stored.record.by
    tables.execute(
        "INSERT INTO revision VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (
            *(new.id, new.version, new.text_version, new.space, new.title, " ".join(changes)),
            *(record.note, by.name, by.role, by.turn, stored.at_us, str(stored.position)),
        ),
    )
    if changes == [rows.REVIEWED]:
        return Applied(receipt(new))
    recipients = wakes.recipients(record, rows.followers(tables, new.id), by.seat)
    wake = wakes.changed(old, new, changes[0], record.note, passage, recipients)
    return Applied(receipt(new), (wake,))


def _changes(old: Page, new: Page, record: PageRecord) -> list[str]:
    """Name what the record changes, the most important first. A change of followers is left out."""
    if not old.version:
        return ["created"]
    happened = {
        "trashed": new.trashed > old.trashed,
        "restored": new.trashed < old.trashed,
        "edited": record.text is not None,
        "renamed": new.title != old.title,
        "moved": (new.space, new.parent) != (old.space, old.parent),
        "review_changed": (new.owner, new.review_by) != (old.owner, old.review_by),
        rows.REVIEWED: record.reviewed,
    }
    return [name for name, is_so in happened.items() if is_so]


def _revise(
    tables: Tables, old: Page, new: Page, record: PageRecord, stored: StoredRecord
) -> tuple[Page, str]:
    """Write the next version. Return it, and the passage of the text that changed."""
    by = stored.record.by
    passage = ""
    new = replace(
        new,
        version=old.version + 1,
        creator=old.creator if old.version else by.name,
        created=old.created if old.version else stored.at_us,
        author=by.name,
        turn=by.turn,
        edited=stored.at_us,
        stamp=stamp(stored.position),
    )
    if record.owner is not None or record.review_by is not None:
        new = replace(new, review_sent=0, outsiders_seat=by.seat if by.outsider else "")
    if (text := record.text) is not None:
        known, before = versions.read(tables, old.id, old.text_version)
        after = before[: text.start] + text.new + before[text.end :]
        origins = paragraphs.origins(before, json.decode(known), after, new.version)
        versions.add(tables, new.id, new.version, json.encode(origins).decode(), after)
        new = replace(new, text_version=new.version, chars=len(after))
        _link(tables, new, text.links)
        passage = wakes.passage(before, after, text)
    if (old.space, old.canonical, old.trashed) != (new.space, new.canonical, new.trashed):
        _readdress(tables, new)
    tables.execute(_PUT_PAGE, astuple(new))
    return new, passage


def _readdress(tables: Tables, page: Page) -> None:
    """End the page's old address (space and title), and add its new one unless it is trashed.

    Old addresses are kept, so that a link still finds the page after a rename.
    """
    tables.execute(
        "UPDATE address SET until = ? WHERE page = ? AND until IS NULL", (page.stamp, page.id)
    )
    if not page.trashed:
        tables.execute(
            "INSERT INTO address VALUES (?, ?, NULL, ?, ?)",
            (page.id, page.stamp, page.space, page.canonical),
        )


def _link(tables: Tables, page: Page, links: tuple[Link, ...]) -> None:
    """Replace the page's links.

    A link that the text already had keeps the space and the time at which it was first written.
    Those decide which page its title means, so an edit does not redirect it.
    """
    query = "SELECT named_space, canonical, space, since FROM link WHERE page = ?"
    known = {row[:2]: row[2:] for row in tables.all(query, (page.id,))}
    tables.execute("DELETE FROM link WHERE page = ?", (page.id,))
    for no, link in enumerate(links):
        key = (link.space, link.canonical)
        written = known.get(key, (link.space or page.space, page.stamp))
        tables.execute(
            "INSERT INTO link VALUES (?, ?, ?, ?, ?, ?, ?)",
            (page.id, *key, *written, no, link.text),
        )


def _follow(tables: Tables, record: PageRecord, author: str) -> None:
    """Apply the record's changes of followers.

    A new owner, and the author of a new text, start to follow unless they have unfollowed before.
    """
    for handle in filter(None, (record.owner, "" if record.text is None else author)):
        tables.execute("INSERT OR IGNORE INTO follower VALUES (?, ?, 1)", (record.id, handle))
    for active, handles in ((1, record.follow), (0, record.unfollow)):
        for handle in handles:
            tables.execute("REPLACE INTO follower VALUES (?, ?, ?)", (record.id, handle, active))


def _purge(tables: Tables, record: PurgeRecord) -> Applied:
    """Delete all rows of a page, and have its records removed from the log."""
    tables.execute("DELETE FROM page WHERE id = ?", (record.id,))
    versions.purge(tables, record.id)
    for table in ("revision", "address", "link", "follower"):
        tables.execute(f"DELETE FROM {table} WHERE page = ?", (record.id,))
    deletes = ((records.PAGE, record.id), (records.PURGE, record.id))
    return Applied({"id": record.id}, deletes=deletes, forgets=(wakes.conversation(record.id),))
