"""The tracker's tables, and how positions and times are stored in them."""

from typing import Final

from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.corpus import Corpus
from crewlet.storage.statelog.position import Position

NAME: Final = "tracker"
STREAM: Final = "CREWLET_TRACKER_LOG"

GUESSED: Final = "guessed"
"""The kind of tag whose value is a turn on the item that had a guessed price."""

_SEQ_BITS: Final = 48

# No table has a rowid, because all nodes must have equal rows. A node that can apply a record only
# after an upgrade applies it late, and would give its rows other numbers.
# `opened`, `changed` and `position` are log positions (see `packed`). An empty text means "none".
SCHEMA: Final = (
    "CREATE TABLE project (key TEXT PRIMARY KEY, last_number INTEGER NOT NULL) WITHOUT ROWID",
    # Keeps the keys of moved and purged items, so that a key never names a second item.
    "CREATE TABLE item_key (key TEXT PRIMARY KEY, item TEXT NOT NULL, project TEXT NOT NULL)"
    " WITHOUT ROWID",
    "CREATE INDEX item_key_item ON item_key (item)",
    """CREATE TABLE item (
        id TEXT PRIMARY KEY, key TEXT NOT NULL, home TEXT NOT NULL, project TEXT NOT NULL,
        parent TEXT NOT NULL, title TEXT NOT NULL, state TEXT NOT NULL, open INTEGER NOT NULL,
        assignee TEXT NOT NULL, assigned_us INTEGER NOT NULL, rank INTEGER NOT NULL,
        due TEXT NOT NULL, version INTEGER NOT NULL, opened INTEGER NOT NULL,
        opened_us INTEGER NOT NULL, opened_by TEXT NOT NULL, changed INTEGER NOT NULL,
        changed_us INTEGER NOT NULL, changed_by TEXT NOT NULL
    ) WITHOUT ROWID""",
    "CREATE INDEX item_queue ON item (rank, opened, open, project, state)",
    "CREATE INDEX item_opened ON item (opened, open, project, state)",
    "CREATE INDEX item_changed ON item (changed, open, project, state)",
    "CREATE INDEX item_assignee ON item (open, assignee, state, project, rank, opened)",
    "CREATE INDEX item_parent ON item (parent) WHERE parent != ''",
    "CREATE INDEX item_due ON item (due) WHERE due != ''",
    "CREATE INDEX item_moved ON item (project, home) WHERE home != project",
    "CREATE TABLE body (item TEXT PRIMARY KEY, text TEXT NOT NULL) WITHOUT ROWID",
    # `stamp` is the log position at which the item's title, body or project last changed. The table
    # is part of the digest by which nodes compare their copies.
    "CREATE TABLE searched (item TEXT PRIMARY KEY, stamp INTEGER NOT NULL) WITHOUT ROWID",
    "CREATE INDEX searched_stamp ON searched (stamp, item)",
    # `kind` is labels, followers or references.
    "CREATE TABLE tag (item TEXT, kind TEXT, value TEXT, PRIMARY KEY (item, kind, value))"
    " WITHOUT ROWID",
    "CREATE INDEX tag_value ON tag (kind, value)",
    # `open` repeats the blocker's column, so that closing one blocker reads no other blocker.
    "CREATE TABLE link (item TEXT, blocker TEXT, open INTEGER NOT NULL,"
    " PRIMARY KEY (item, blocker)) WITHOUT ROWID",
    "CREATE INDEX link_blocker ON link (blocker)",
    """CREATE TABLE comment (
        item TEXT, number INTEGER, author TEXT NOT NULL, seat TEXT NOT NULL, turn TEXT NOT NULL,
        at_us INTEGER NOT NULL, ask TEXT NOT NULL, options TEXT NOT NULL, answers INTEGER NOT NULL,
        choice TEXT NOT NULL, answered_in INTEGER NOT NULL, text TEXT NOT NULL,
        PRIMARY KEY (item, number)
    ) WITHOUT ROWID""",
    "CREATE INDEX comment_open ON comment (ask) WHERE ask != '' AND answered_in = 0",
    """CREATE TABLE history (
        position INTEGER, n INTEGER, item TEXT NOT NULL, key TEXT NOT NULL, project TEXT NOT NULL,
        author TEXT NOT NULL, turn TEXT NOT NULL, at_us INTEGER NOT NULL, field TEXT NOT NULL,
        old TEXT NOT NULL, new TEXT NOT NULL, PRIMARY KEY (position, n)
    ) WITHOUT ROWID""",
    "CREATE INDEX history_item ON history (item)",
    """CREATE TABLE cost (
        item TEXT, turn TEXT, seat TEXT NOT NULL, outcome TEXT NOT NULL, tokens INTEGER NOT NULL,
        seconds REAL NOT NULL, cost_usd REAL NOT NULL, at_us INTEGER NOT NULL,
        PRIMARY KEY (item, turn)
    ) WITHOUT ROWID""",
)

# An item is indexed again with each comment, so only the latest comments count.
CORPUS: Final = Corpus(
    stamps="SELECT id, changed AS stamp FROM item",
    document="""SELECT project, title, coalesce(body.text, '') || char(10, 10) || coalesce((
        SELECT substr(group_concat(text, char(10, 10)), 1, 500000)
        FROM (SELECT text FROM comment WHERE item = ?1 ORDER BY number DESC LIMIT 500)
    ), '') FROM item LEFT JOIN body ON body.item = id WHERE id = ?1""",
)


def packed(position: Position) -> int:
    """Return one integer that sorts like the position. Raises ValueError for another log's."""
    if position.stream != STREAM:
        raise ValueError(f"{position} is not a position on {STREAM}")
    if position.seq >> _SEQ_BITS or position.generation >> (63 - _SEQ_BITS):
        raise ValueError(f"{position} is beyond the end of any log")
    return position.generation << _SEQ_BITS | position.seq


def token(number: int) -> str:
    """Undo `packed`, and return the position as the text that callers see."""
    return str(Position(STREAM, number >> _SEQ_BITS, number & ((1 << _SEQ_BITS) - 1)))


def time_text(at_us: int) -> str:
    """Format a broker time as RFC 3339 in UTC, to the second."""
    return moment(at_us).strftime("%Y-%m-%dT%H:%M:%SZ")
