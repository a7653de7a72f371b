"""Applies one record of the log to the tables of artifacts.

Storage is content-addressed: the bytes of a file are named by their SHA-256, and kept in blobs. An
upload first stages its contents, and then adds a version whose files name them. Contents and blobs
to which nothing refers are garbage-collected after a grace period.

The table `piece` lists the blobs of each content, and `stray` the orphaned blobs, which belong to
none. `content.unnamed_since` is the time since which no file has referred to a content.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from msgspec import json
from msgspec.structs import astuple, replace

from crewlet.features.artifacts.files import names, records, rows
from crewlet.features.artifacts.files.rows import Artifact
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.corpus import stamp
from crewlet.storage.statelog.domain import Applied, Rejected, StoredRecord, Tables

COLLECT_BATCH_SIZE: Final = 500
"""The most orphaned blobs, and the most contents, that one record collects."""

_END_GRACE_SQL: Final = """
UPDATE content SET unnamed_since = ?1 WHERE unnamed_since IS NOT NULL AND sha256 IN (
  SELECT ?2 UNION SELECT sha256 FROM piece WHERE id IN (SELECT id FROM piece WHERE sha256 = ?2))
"""
"""Ends the grace period of an unused content, and of the uploads that share its blobs."""


def apply(tables: Tables, stored: StoredRecord) -> Applied:
    if stored.record.kind not in _KINDS:
        raise ValueError(f"unknown kind of record: {stored.record.kind[:64]!r}")
    body, change = _KINDS[stored.record.kind]
    return change(tables, json.decode(stored.record.body, type=body), stored)


def _stage(tables: Tables, record: records.Stage, stored: StoredRecord) -> Applied:
    """Register uploaded contents, so that a version can name them within the grace period."""
    for content in record.contents:
        for id in content.pieces:
            # The collector may be deleting an old blob that the log does not know.
            is_old = names.blob_time_us(id) < stored.at_us - names.GRACE_US // 2
            if is_old and not rows.is_piece(tables, id):
                why = "the upload is more than 12 hours old; check the node's clock and repeat it"
                raise Rejected("upload_expired", why)
            tables.execute("INSERT OR IGNORE INTO piece VALUES (?, ?)", (id, content.sha256))
            tables.execute("DELETE FROM stray WHERE id = ?", (id,))
        tables.execute(
            "REPLACE INTO content VALUES (?, ?, ?, NULL)",
            (content.sha256, content.size, " ".join(content.pieces)),
        )
        _start_grace_if_unused(tables, content.sha256, stored)
    return Applied({})


def _add_version(tables: Tables, record: records.NewVersion, stored: StoredRecord) -> Applied:
    """Add a version, and drop those that are now older than the last KEPT_VERSIONS."""
    by = stored.record.by
    old = rows.find(tables, record.id) or Artifact(record.id, record.key, by.seat or by.name)
    size = 0
    for path, sha256 in record.files.items():
        size += rows.content_of(tables, sha256).size
        tables.execute("UPDATE content SET unnamed_since = NULL WHERE sha256 = ?", (sha256,))
        tables.execute(
            "INSERT INTO file VALUES (?, ?, ?, ?)", (record.id, record.number, path, sha256)
        )
    tables.execute(
        "INSERT INTO version VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (
            *(record.id, record.number, record.title, record.note, record.item, record.item_id),
            *(by.seat or by.name, by.turn, stored.at_us, len(record.files), size),
        ),
    )
    _drop_versions(tables, record.id, record.number - names.KEPT_VERSIONS, stored)
    return _save(tables, replace(old, head=record.number), stored)


def _trash(tables: Tables, record: records.Trash, stored: StoredRecord) -> Applied:
    old = rows.require(tables, record.id)
    return _save(tables, replace(old, trashed=int(record.trashed)), stored)


def _save(tables: Tables, artifact: Artifact, stored: StoredRecord) -> Applied:
    row = astuple(replace(artifact, stamp=stamp(stored.position)))
    tables.execute("REPLACE INTO artifact VALUES (?, ?, ?, ?, ?, ?)", row)
    return Applied(artifact.receipt())


def _purge(tables: Tables, record: records.Purge, stored: StoredRecord) -> Applied:
    digests = tables.all("SELECT DISTINCT sha256 FROM file WHERE artifact = ?", (record.id,))
    _drop_versions(tables, record.id, rows.require(tables, record.id).head, stored)
    for (sha256,) in digests if record.at_once else ():
        tables.execute(_END_GRACE_SQL, (stored.at_us - names.GRACE_US, sha256))
    tables.execute("DELETE FROM share WHERE artifact = ?", (record.id,))
    tables.execute("DELETE FROM artifact WHERE id = ?", (record.id,))
    kinds = (records.VERSION, records.TRASH, records.SHARE, records.PURGE)
    return Applied({"id": record.id}, deletes=tuple((kind, record.id) for kind in kinds))


def _drop_versions(tables: Tables, id: str, last: int, stored: StoredRecord) -> None:
    """Delete an artifact's versions up to the number `last`, and release their contents."""
    parameters = (id, last)
    digests = tables.all(
        "SELECT DISTINCT sha256 FROM file WHERE artifact = ? AND version <= ?", parameters
    )
    tables.execute("DELETE FROM file WHERE artifact = ? AND version <= ?", parameters)
    tables.execute("DELETE FROM version WHERE artifact = ? AND number <= ?", parameters)
    for (sha256,) in digests:
        _start_grace_if_unused(tables, sha256, stored)


def _start_grace_if_unused(tables: Tables, sha256: str, stored: StoredRecord) -> None:
    """Start the grace period of a content, unless a file has it."""
    if tables.one("SELECT 1 FROM file WHERE sha256 = ?", (sha256,)) is None:
        query = "UPDATE content SET unnamed_since = ? WHERE sha256 = ?"
        tables.execute(query, (stored.at_us, sha256))


def _share(tables: Tables, record: records.Share, stored: StoredRecord) -> Applied:
    """Add a link that shares the artifact. A record without a digest revokes all its links."""
    this = (rows.require(tables, record.id).id,)
    by = stored.record.by
    tables.execute("DELETE FROM share WHERE artifact = ? AND expires <= ?", (*this, stored.at_us))
    [(count,)] = tables.all("SELECT count(*) FROM share WHERE artifact = ?", this)
    if not record.digest:
        tables.execute("DELETE FROM share WHERE artifact = ?", this)
        return Applied({"id": record.id, "revoked": count})
    if count >= names.MAX_SHARES:
        raise Rejected("too_many", f"an artifact has at most {names.MAX_SHARES} links; revoke them")
    expires = stored.at_us + record.valid_s * 10**6
    row = (record.digest, record.id, by.seat or by.name, expires, record.holder)
    tables.execute("INSERT INTO share VALUES (?, ?, ?, ?, ?)", row)
    return Applied({"id": record.id, "expires": moment(expires)})


def _collect(tables: Tables, record: records.Collect, stored: StoredRecord) -> Applied:
    """Record new orphaned blobs, and forget the orphans and contents whose grace period has ended.

    In the result, `freed` lists the blobs for the caller to delete: no later record can name one of
    them. `more` says that another round may find more.
    """
    for id in record.strays:
        if not rows.is_piece(tables, id):
            tables.execute("INSERT OR IGNORE INTO stray VALUES (?, ?)", (id, stored.at_us))
    due = (stored.at_us - names.GRACE_US, COLLECT_BATCH_SIZE)
    strays = tables.all("SELECT id FROM stray WHERE since <= ? ORDER BY id LIMIT ?", due)
    freed = [id for (id,) in strays]
    for id in freed:
        tables.execute("DELETE FROM stray WHERE id = ?", (id,))
    contents = tables.all(
        "SELECT sha256 FROM content WHERE unnamed_since <= ? ORDER BY unnamed_since, sha256"
        " LIMIT ?",
        due,
    )
    for content_key in contents:
        pieces = tables.all("SELECT id FROM piece WHERE sha256 = ? ORDER BY id", content_key)
        tables.execute("DELETE FROM piece WHERE sha256 = ?", content_key)
        tables.execute("DELETE FROM content WHERE sha256 = ?", content_key)
        freed += [id for (id,) in pieces if not rows.is_piece(tables, id)]
    return Applied({"freed": freed, "more": COLLECT_BATCH_SIZE in (len(strays), len(contents))})


_KINDS: Final[Mapping[str, tuple[type, Callable[[Tables, Any, StoredRecord], Applied]]]] = {
    records.STAGE: (records.Stage, _stage),
    records.VERSION: (records.NewVersion, _add_version),
    records.TRASH: (records.Trash, _trash),
    records.PURGE: (records.Purge, _purge),
    records.SHARE: (records.Share, _share),
    records.COLLECT: (records.Collect, _collect),
}
