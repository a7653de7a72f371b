"""The tracker's tables, and how positions and times are stored in them."""

from typing import Final

from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.corpus import Corpus
from crewlet.storage.statelog.position import Position

NAME: Final = "tracker"
STREAM: Final = "CREWLET_TRACKER_LOG"

GUESSED_PRICE_TAG: Final = "guessed"
"""The `kind` of a row of `tag` that names a turn whose model had no known price."""

_SEQ_BITS: Final = 48

# Every node builds these tables from the tracker's log, and all must get equal rows. So no table
# has a rowid: it depends on the order of the inserts, and a node that cannot read a record yet
# applies it after later ones.
# `opened`, `changed` and `position` are results of `pack_position`. Columns that end in `_us` are
# the broker's time in microseconds. An empty text means "none".
SCHEMA: Final = (
    "CREATE TABLE project (key TEXT PRIMARY KEY, last_number INTEGER NOT NULL) WITHOUT ROWID",
    # Keeps the keys of moved and purged items, so that a key never names a second item.
    "CREATE TABLE item_key (key TEXT PRIMARY KEY, item TEXT NOT NULL, project TEXT NOT NULL)"
    " WITHOUT ROWID",
    "CREATE INDEX item_key_item ON item_key (item)",
    # `home` is the item's first project, which a move leaves as it is. `rank` is its priority, as
    # an index into PRIORITIES.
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
    # An item's sets of values. `kind` is labels, followers, references or GUESSED_PRICE_TAG.
    "CREATE TABLE tag (item TEXT, kind TEXT, value TEXT, PRIMARY KEY (item, kind, value))"
    " WITHOUT ROWID",
    "CREATE INDEX tag_value ON tag (kind, value)",
    # `blocker` blocks `item`. `open` is a copy of the blocker's `item.open`, so one read of this
    # table tells whether an item is still blocked.
    "CREATE TABLE link (item TEXT, blocker TEXT, open INTEGER NOT NULL,"
    " PRIMARY KEY (item, blocker)) WITHOUT ROWID",
    "CREATE INDEX link_blocker ON link (blocker)",
    # A question names its addressee in `ask`, and later its answer's number in `answered_in`. An
    # answer has its question's number in `answers`, and may have a `choice` among the `options`.
    """CREATE TABLE comment (
        item TEXT, number INTEGER, author TEXT NOT NULL, seat TEXT NOT NULL, turn TEXT NOT NULL,
        at_us INTEGER NOT NULL, ask TEXT NOT NULL, options TEXT NOT NULL, answers INTEGER NOT NULL,
        choice TEXT NOT NULL, answered_in INTEGER NOT NULL, text TEXT NOT NULL,
        PRIMARY KEY (item, number)
    ) WITHOUT ROWID""",
    "CREATE INDEX comment_open ON comment (ask) WHERE ask != '' AND answered_in = 0",
    # One row for each field that a record has changed. `n` numbers the rows of one record.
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

# The text of an item for the search. Each new comment has the whole item indexed again, so only the
# latest 500 comments are included.
CORPUS: Final = Corpus(
    stamps="SELECT id, changed AS stamp FROM item",
    document="""SELECT project, title, coalesce(body.text, '') || char(10, 10) || coalesce((
        SELECT substr(group_concat(text, char(10, 10)), 1, 500000)
        FROM (SELECT text FROM comment WHERE item = ?1 ORDER BY number DESC LIMIT 500)
    ), '') FROM item LEFT JOIN body ON body.item = id WHERE id = ?1""",
)


def pack_position(position: Position) -> int:
    """Return one integer that sorts like the position. Raises ValueError for another log's."""
    if position.stream != STREAM:
        raise ValueError(f"{position} is not a position on {STREAM}")
    if position.seq >> _SEQ_BITS or position.generation >> (63 - _SEQ_BITS):
        raise ValueError(f"{position} is beyond the end of any log")
    return position.generation << _SEQ_BITS | position.seq


def position_text(packed: int) -> str:
    """Undo `pack_position`, and return the position as the text that callers see."""
    return str(Position(STREAM, packed >> _SEQ_BITS, packed & ((1 << _SEQ_BITS) - 1)))


def time_text(at_us: int) -> str:
    """Format a broker time as RFC 3339 in UTC, to the second."""
    return moment(at_us).strftime("%Y-%m-%dT%H:%M:%SZ")
