"""Copies of the pages agree, also if one of them retains records and applies them later."""

import dataclasses
import random
from contextlib import suppress

import pytest
from msgspec.structs import replace

from crewlet.features.knowledge.pages import commands, questions
from crewlet.features.knowledge.pages.arguments import SetSpace
from crewlet.features.knowledge.pages.domain import PAGES
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import ReadRefused, WriteRefused
from tests.features.knowledge.pages.wiki import DEV, QA, Wiki

pytestmark = pytest.mark.slow

NEWER = dataclasses.replace(PAGES, version=2)


def random_command(rng, ids):
    title, space = rng.choice(["a", "A", "b", "c", "d", "e/f", "g"]), rng.choice(["eng", "ops"])
    page, other = (rng.choice(ids or ["eng/a"]) for _ in range(2))
    changes = [
        {"title": title},
        {"space": space},
        {"parent": other},
        {"parent": other},
        {"parent": None},
        {"trashed": True},
        {"trashed": False},
        {"append": f"[[{title}]] @qa"},
        {"revert_to": 1},
        {"review_by": "2027-01-01"},
        {"followers": {"set": ["lead"]}},
    ]
    return rng.choice(
        [
            (commands.CREATE, {"space": space, "title": title, "body": "[[b]]"}),
            (commands.CREATE, {"space": space, "title": title, "parent": other}),
            (commands.PURGE, {"page": page}),
            (commands.MARK_DUE, {"page": page, "review_by": "2027-01-01"}),
            *[(commands.CHANGE, {"page": page, **rng.choice(changes)})] * 3,
            (commands.CHANGE, {"page": page, **rng.choice(changes), **rng.choice(changes)}),
        ]
    )


def random_history(seed, steps=120):
    """Records wait before they are appended, so they race. A few are of a newer version."""
    rng, wiki, waiting = random.Random(seed), Wiki(NEWER), []
    for _ in range(steps):
        ids = [id for (id,) in wiki.tester.tables.all("SELECT id FROM page ORDER BY id")]
        command, args = random_command(rng, ids)
        with suppress(Rejected, WriteRefused, AssertionError):
            record = wiki.propose(command, by=rng.choice([DEV, QA]), **args)
            is_newer = record.kind == "page" and rng.random() < 0.08
            waiting.append(replace(record, v=2) if is_newer else record)
        while waiting and rng.random() < 0.4:
            wiki.tester.append(waiting.pop(rng.randrange(len(waiting))))
    return wiki


def check_history(seed):
    wiki = random_history(seed)
    assert wiki.tester.replayed().digest() == wiki.tester.digest()
    older = wiki.tester.replayed(PAGES)
    older.upgrade(NEWER)
    assert older.digest() == wiki.tester.digest()
    pages = {page.id: page for page in wiki.read(questions.LIST).pages}
    assert len({(page.space, page.title.lower()) for page in pages.values()}) == len(pages)
    for page in pages.values():
        seen = {page.id}
        while page.parent:
            assert page.parent not in seen and pages[page.parent].space == page.space
            seen.add(page.parent)
            page = pages[page.parent]


@pytest.mark.parametrize("seed", range(12))
def test_random_commands_give_equal_copies_and_a_sound_tree(seed):
    check_history(seed)


@pytest.mark.campaign
def test_many_random_histories():
    for seed in range(12, 500):
        check_history(seed)


def retain(wiki, record):
    assert wiki.tester.append(replace(record, v=2)).verdict == "retain"


def test_a_page_below_a_retained_one_waits_for_it():
    wiki = Wiki(NEWER)
    wiki.tester.append(replace(wiki.propose(commands.CREATE, space="eng", title="a"), v=2))
    wiki.new("b", parent="a")
    older = wiki.tester.replayed(PAGES)
    older.upgrade(NEWER)
    assert older.digest() == wiki.tester.digest()


def assert_deferred(wiki, page):
    for question in (questions.GET, questions.REVISIONS, questions.DIFF):
        with pytest.raises(ReadRefused) as caught:
            wiki.read(question, page=page)
        assert caught.value.code == "deferred"


@pytest.mark.certifies(264)
def test_a_page_that_a_retained_record_may_create_is_deferred_not_missing(wiki):
    other = wiki.new("Other")
    record = wiki.propose(commands.CREATE, space="eng", title="Run/book")
    retain(wiki, record)
    assert_deferred(wiki, "eng/Run/book")
    assert_deferred(wiki, record.scope[0].removeprefix("eng/"))
    assert wiki.get(other).title == "Other"
    for missing in ("eng/Run", "ops/Run/book", "0123456789ab"):
        with pytest.raises(Rejected, match="there is no page"):
            wiki.get(missing)


@pytest.mark.certifies(264)
@pytest.mark.parametrize("space", ["eng", "new"])
def test_a_retained_record_about_a_space_may_create_any_page_in_it(wiki, space):
    retain(wiki, wiki.tester.propose(commands.SET_SPACE, SetSpace(key=space, lead="dev")))
    assert_deferred(wiki, f"{space}/Anything")
    assert_deferred(wiki, "0123456789ab")


@pytest.mark.certifies(265)
def test_a_read_is_about_the_page_or_space_however_it_is_named(wiki):
    id = wiki.new("Café")
    retain(wiki, wiki.propose(commands.CHANGE, page=id, append="x"))
    for name in (id, id.upper(), "eng/Café", "ENG/cafe"):
        assert_deferred(wiki, name)
    complete = [
        wiki.answer(questions.LIST, space=key).complete for key in ("eng", "ENG", "", "OPS")
    ]
    assert complete == [False, False, False, True]
