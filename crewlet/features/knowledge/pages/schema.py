"""The tables of pages. A `stamp` is a position as one integer; times are microseconds."""

from typing import Final

SCHEMA: Final = (
    "CREATE TABLE space (key TEXT PRIMARY KEY, unit TEXT NOT NULL, lead TEXT NOT NULL)"
    " WITHOUT ROWID",
    # `text_version` names the revision that holds the body.
    """CREATE TABLE page (id TEXT PRIMARY KEY, space TEXT NOT NULL, title TEXT NOT NULL,
      canonical TEXT NOT NULL, parent TEXT NOT NULL, version INTEGER NOT NULL,
      text_version INTEGER NOT NULL, chars INTEGER NOT NULL, owner TEXT NOT NULL,
      review_by TEXT NOT NULL, review_sent INTEGER NOT NULL, trashed INTEGER NOT NULL,
      creator TEXT NOT NULL, created INTEGER NOT NULL, author TEXT NOT NULL, turn TEXT NOT NULL,
      edited INTEGER NOT NULL, stamp INTEGER NOT NULL, outsiders_seat TEXT NOT NULL)
      WITHOUT ROWID""",
    "CREATE INDEX page_by_title ON page (space, canonical, id)",
    "CREATE INDEX page_by_parent ON page (parent) WHERE parent != ''",
    "CREATE INDEX page_by_stamp ON page (stamp, id)",
    "CREATE INDEX page_by_review ON page (review_by) WHERE review_by != ''",
    """CREATE TABLE revision (page TEXT, version INTEGER, text_version INTEGER NOT NULL,
      space TEXT NOT NULL, title TEXT NOT NULL, changes TEXT NOT NULL, note TEXT NOT NULL,
      author TEXT NOT NULL, role TEXT NOT NULL, turn TEXT NOT NULL, at INTEGER NOT NULL,
      position TEXT NOT NULL, PRIMARY KEY (page, version)) WITHOUT ROWID""",
    # `origins` lists, for each paragraph, the version that wrote it.
    """CREATE TABLE body (page TEXT, version INTEGER, origins TEXT NOT NULL, text TEXT NOT NULL,
      PRIMARY KEY (page, version))""",
    # Every address that a page has had. `until` is NULL for the current one.
    """CREATE TABLE address (page TEXT, since INTEGER, until INTEGER, space TEXT NOT NULL,
      canonical TEXT NOT NULL, PRIMARY KEY (page, since)) WITHOUT ROWID""",
    "CREATE INDEX address_by_title ON address (space, canonical)",
    # A link keeps the address and the time at which it was written; reads find its page.
    """CREATE TABLE link (page TEXT, named_space TEXT, canonical TEXT, space TEXT NOT NULL,
      since INTEGER NOT NULL, no INTEGER NOT NULL, text TEXT NOT NULL,
      PRIMARY KEY (page, named_space, canonical)) WITHOUT ROWID""",
    "CREATE INDEX link_by_title ON link (space, canonical)",
    # An inactive row keeps an author who has unfollowed from following again by editing.
    """CREATE TABLE follower (page TEXT, handle TEXT, active INTEGER NOT NULL,
      PRIMARY KEY (page, handle)) WITHOUT ROWID""",
)
