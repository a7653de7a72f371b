"""Earlier texts are stored as deltas: each stays readable, and a copy grows with the writes."""

import asyncio
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crewlet.features.knowledge.pages import arguments, commands, versions
from crewlet.features.knowledge.pages.deltas import delta, rebuilt
from crewlet.features.knowledge.pages.domain import PAGES
from crewlet.storage.statelog import schema
from crewlet.storage.statelog.copy import migration as migration
from crewlet.storage.statelog.copy.migration import Migration
from tests.features.knowledge.pages.wiki import DEV, Wiki
from tests.storage.statelog.replicas import with_fleet

pytestmark = pytest.mark.slow

LINES = st.sampled_from(
    ["\n", "a\n", "a line that is long enough\n", "another long line, ü\n", "x"]
)
TEXTS = st.lists(LINES).map("".join)


@given(TEXTS, TEXTS)
def test_a_delta_gives_its_text_back(text, other):
    assert rebuilt(delta(text, other), other) == text


def test_changes_at_both_ends_store_none_of_the_lines_between():
    middle = "".join(f"line {number} of a long page\n" for number in range(1000))
    assert len(str(delta(f"old\n{middle}old", f"new\n{middle}new"))) < 80


def edited(wiki, each=lambda number: None):
    rng, page = random.Random(1), wiki.new("Log", "first")
    texts, lines = ["first"], []
    for number in range(40):
        for _ in range(3):
            lines.insert(rng.randint(0, len(lines)), f"{rng.random()} " * 10)
        lines.pop(rng.randrange(len(lines)))
        texts.append("\n\n".join(lines).strip())
        wiki.change(page, body=texts[-1], if_match=number + 1)
        each(number)
    return page, texts


def migrated(wiki):
    one = Migration(PAGES)
    while not one.step(wiki.tester.db):
        pass
    return wiki


def test_a_migration_that_is_cut_off_ends_with_the_rows_of_a_new_copy(monkeypatch):
    monkeypatch.setattr(migration, "STEP_S", -1)
    new, old, whole = migrated(Wiki()), Wiki(), Wiki()
    page, texts = edited(new)
    edited(whole)
    edited(old, lambda number: number in (20, 21, 30) and Migration(PAGES).step(old.tester.db))
    for _ in range(5):
        Migration(PAGES).step(old.tester.db)  # a new pass, as after a kill
    for wiki in (new, old, migrated(old)):
        for version, text in enumerate(texts, 1):
            got = wiki.get(page, version=version, authors=True)
            assert (got.body, got) == (text, whole.get(page, version=version, authors=True))
    assert old.tester.digest() == new.tester.digest()
    assert 1 < new.tester.tables.one("SELECT count(*) FROM body")[0] < 30
    assert new.tester.db.pragma("user_version") == versions.FORMAT <= schema.MAX_USER_VERSION
    new.change(page, trashed=True)
    new.write(commands.PURGE, page=page)
    assert not new.tester.tables.all("SELECT 1 FROM body UNION SELECT 1 FROM body_delta")


@pytest.mark.parametrize("appends", [100, pytest.param(1000, marks=pytest.mark.long)])
@with_fleet
async def test_a_copy_grows_with_what_was_written(fleet, tmp_path, appends):
    replica = (await fleet.node("a", PAGES, tmp_path / "pages.db")).replica
    await replica.write(commands.SET_SPACE, arguments.SetSpace(key="eng"), by=DEV)
    await replica.write(commands.CREATE, commands.CREATE.args(space="eng", title="Log"), by=DEV)
    for number in range(appends):
        change = commands.CHANGE.args(page="eng/Log", append=f"{number:04} " * 100)
        await replica.write(commands.CHANGE, change, by=DEV)
    await asyncio.sleep(1)
    assert replica.size() < 4.5 * 2**20 + appends * 5.5 * 1024
