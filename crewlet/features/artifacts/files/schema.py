"""The tables of artifacts. A `stamp` is a position as one integer; times are microseconds."""

from typing import Final

SCHEMA: Final = (
    """CREATE TABLE artifact (id TEXT PRIMARY KEY, key TEXT NOT NULL, owner TEXT NOT NULL,
      head INTEGER NOT NULL, trashed INTEGER NOT NULL, stamp INTEGER NOT NULL) WITHOUT ROWID""",
    "CREATE INDEX artifact_by_key ON artifact (key)",
    "CREATE INDEX artifact_by_stamp ON artifact (trashed, stamp)",
    # `item_id` finds the versions of an item also after a move has changed its key.
    """CREATE TABLE version (artifact TEXT, number INTEGER, title TEXT NOT NULL, note TEXT NOT NULL,
      item TEXT NOT NULL, item_id TEXT NOT NULL, author TEXT NOT NULL, turn TEXT NOT NULL,
      at INTEGER NOT NULL, files INTEGER NOT NULL, size INTEGER NOT NULL,
      PRIMARY KEY (artifact, number)) WITHOUT ROWID""",
    "CREATE INDEX version_by_item ON version (item_id)",
    """CREATE TABLE file (artifact TEXT, version INTEGER, path TEXT, sha256 TEXT NOT NULL,
      PRIMARY KEY (artifact, version, path)) WITHOUT ROWID""",
    "CREATE INDEX file_by_content ON file (sha256)",
    # `pieces` lists the blobs in order. `unnamed_since` is NULL while a file has this content.
    """CREATE TABLE content (sha256 TEXT PRIMARY KEY, size INTEGER NOT NULL, pieces TEXT NOT NULL,
      unnamed_since INTEGER) WITHOUT ROWID""",
    "CREATE INDEX content_by_age ON content (unnamed_since) WHERE unnamed_since IS NOT NULL",
    # Every blob that a content has or had. A file that was uploaded in parts shares theirs.
    "CREATE TABLE piece (id TEXT, sha256 TEXT, PRIMARY KEY (id, sha256)) WITHOUT ROWID",
    "CREATE INDEX piece_by_content ON piece (sha256)",
    # Blobs that the collector found without a content, as after a crash during an upload.
    "CREATE TABLE stray (id TEXT PRIMARY KEY, since INTEGER NOT NULL) WITHOUT ROWID",
    """CREATE TABLE share (digest TEXT PRIMARY KEY, artifact TEXT NOT NULL, author TEXT NOT NULL,
      expires INTEGER NOT NULL) WITHOUT ROWID""",
    "CREATE INDEX share_by_artifact ON share (artifact)",
    "ALTER TABLE share ADD COLUMN holder TEXT NOT NULL DEFAULT ''",
)
