"""A migration of a node's copy loses no row, wherever it fails, and gives back what it frees."""

import itertools
from contextlib import suppress
from types import SimpleNamespace

import apsw
import pytest

from crewlet.storage.statelog.copy import migration as migration
from crewlet.storage.statelog.copy.migration import Migration


@pytest.fixture
def db(monkeypatch):
    """A transaction has the time for two rows."""
    monkeypatch.setattr(migration, "time", SimpleNamespace(thread_time=itertools.count().__next__))
    monkeypatch.setattr(migration, "STEP_S", 2)
    db = apsw.Connection(":memory:")
    db.execute("CREATE TABLE old (n, data); CREATE TABLE new (n); CREATE TABLE other (data)")
    db.executemany("INSERT INTO old VALUES (?, '')", [(n,) for n in range(5)])
    return db


def moving(fails_at=()):
    def migrate(tables):
        passes.append(None)
        for (n,) in tables.all("SELECT n FROM old"):
            tables.execute("DELETE FROM old WHERE n = ?", (n,))
            if n == fails_at and len(passes) == 1:
                raise apsw.FullError
            tables.execute("INSERT INTO new VALUES (?)", (n,))
            yield

    passes = []
    return Migration(SimpleNamespace(migrate=migrate)), passes


@pytest.mark.parametrize("fails_at", [None, *range(5)])
def test_a_full_disk_between_two_writes_loses_no_row(db, fails_at):
    one, passes = moving(fails_at)
    results = []
    while True not in results:
        with suppress(apsw.FullError):
            results.append(one.step(db))
    assert (results, len(passes)) == ([False, False, True], 1 if fails_at is None else 2)
    assert db.execute("SELECT n FROM new").get == [0, 1, 2, 3, 4]


@pytest.mark.parametrize(("freed", "kept", "shrinks"), [(300, 0, 1), (200, 0, 0), (300, 400, 0)])
def test_the_file_is_rewritten_only_at_the_end_and_for_much_space(db, freed, kept, shrinks):
    db.execute("UPDATE old SET data = zeroblob(? * 4096) WHERE n = 0", (freed,))
    db.execute("INSERT INTO other VALUES (zeroblob(? * 4096))", (kept,))
    one, _ = moving()
    while not one.step(db):
        assert db.pragma("freelist_count")
    assert (db.pragma("freelist_count") == 0) == shrinks


def test_a_domain_without_a_migration_is_ready_at_once(db):
    assert Migration(SimpleNamespace(migrate=None)).step(db)
