"""The rules of pages: titles, edits, the tree, links, revisions and wakes."""

from contextlib import contextmanager

import pytest

from crewlet.features.knowledge.pages import commands, markup, questions
from crewlet.features.knowledge.pages.names import MAX_BODY_BYTES, MAX_DEPTH
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import WriteRefused
from tests.features.knowledge.pages.wiki import DEV, QA, seat


@contextmanager
def rejected(reason, match=None):
    with pytest.raises(Rejected, match=match) as caught:
        yield
    assert caught.value.reason == reason


def edit(old, new):
    return [{"old": old, "new": new}]


@pytest.mark.parametrize(
    "one, other",
    [("Café  Menü", "CAFE MENU"), ("Straße", "STRASSE"), ("Οδός", "ΟΔΟΣ"), ("ab", "a\u200bb")],
)
def test_a_title_exists_once_in_a_space_without_case_and_accents(wiki, one, other):
    id = wiki.new(one)
    with rejected("title_taken", f"id {id}, created by dev"):
        wiki.new(other, by=QA)
    assert wiki.get(f"ENG/{other}").id == id
    wiki.new(other, space="ops")


def test_marks_that_make_another_letter_make_another_title(wiki):
    for title in ("かき", "かぎ", "мой", "мои", "कल", "काल", "CI/CD", "CI//CD", "/"):
        wiki.new(title)
        assert wiki.get(f"eng/{title}").title == title


def test_of_two_racing_creates_the_first_in_the_log_gets_the_title(wiki):
    first = wiki.propose(commands.CREATE, space="eng", title="Runbook", body="one")
    second = wiki.propose(commands.CREATE, by=QA, space="eng", title="runbook", body="two")
    wiki.tester.append(second)
    wiki.tester.append(first)
    assert wiki.titles() == ["runbook"]


def test_apply_uses_the_canonical_title_of_the_record(wiki, monkeypatch):
    wiki.new("Ünï", "[[Ünï]] @qa")
    wiki.change("eng/uni", title="Öther")
    monkeypatch.setattr("crewlet.features.knowledge.pages.names.fold", None)
    assert wiki.tester.replayed().digest() == wiki.tester.digest()


def test_bad_titles_and_bodies_are_rejected(wiki):
    for title in (" ", "\u200b", "a\nb", "x" * 201):
        with rejected("bad_title"):
            wiki.new(title)
    with rejected("bad_body"):
        wiki.new("a", "\x00")
    id = wiki.new("full", '"' * MAX_BODY_BYTES)
    with rejected("too_large"):
        wiki.change(id, append="é")
    assert wiki.titles() == ["full"]


def test_a_small_edit_of_a_large_page_is_a_small_record(wiki):
    id = wiki.new("big", "a line\n" * 20_000 + "middle" + "a line\n" * 20_000)
    wiki.change(id, edits=edit("middle", "centre"))
    assert len(wiki.tester.log[-1].body) < 1000


@pytest.mark.parametrize(
    "edits, reason",
    [
        (edit("one", "1") + edit("four", "4"), "old_not_found"),
        (edit("one  two", ""), "old_not_found"),
        (edit("aa", "b"), "old_ambiguous"),
        (edit("one t", "") + edit("two", ""), "edits_overlap"),
    ],
)
def test_edits_are_made_all_or_not_at_all(wiki, edits, reason):
    id = wiki.new("a", "one two aaa")
    with rejected(reason):
        wiki.change(id, edits=edits)
    assert wiki.get(id).body == "one two aaa"


def test_each_old_text_is_looked_for_in_the_version_that_was_read(wiki):
    id = wiki.new("a", "one two")
    wiki.change(id, edits=edit("two", "one") + edit("one", "two"), append="three")
    assert wiki.get(id).body == "two one\n\nthree"


def test_a_whole_body_needs_the_current_version(wiki):
    id = wiki.new("a", "one")
    wiki.change(id, body="two", if_match=1, by=QA)
    with rejected("version_needed"):
        wiki.change(id, body="three")
    with rejected("version_mismatch", "version 2, not 1; qa changed it"):
        wiki.change(id, body="three", if_match=1)
    assert wiki.change(id, body="two", if_match=2).outcome == "unchanged"


def test_an_edit_that_lost_a_race_is_dropped(wiki):
    id = wiki.new("a", "one two")
    late = wiki.propose(commands.CHANGE, page=id, edits=edit("two", "2"))
    wiki.change(id, edits=edit("one", "the first"))
    assert wiki.tester.append(late).verdict == "raced"
    assert wiki.get(id).body == "the first two"


def test_revisions_keep_author_turn_text_and_title(wiki):
    id = wiki.new("a", "one\n")
    wiki.change(id, append="two\n", by=QA, note="more")
    wiki.change(id, title="b")
    first = wiki.read(questions.REVISIONS, page=id, limit=2)
    assert [(r.version, r.changes, r.by, r.turn, r.note) for r in first.revisions] == [
        (3, ["renamed"], "dev", "t1", ""),
        (2, ["edited"], "qa", "t2", "more"),
    ]
    assert wiki.read(questions.REVISIONS, page=id, before=first.next).next is None
    assert wiki.read(questions.DIFF, page=id).diff.endswith("@@ -1,1 +1,3 @@\n one\n+\n+two\n")
    assert (wiki.get(id, version=1).title, wiki.get(id, version=1).body) == ("a", "one\n")
    wiki.change(id, revert_to=1)
    assert (wiki.get(id).version, wiki.get(id).body) == (4, "one\n")


def test_each_paragraph_knows_the_turn_that_wrote_it(wiki):
    id = wiki.new("a", "one\nline\n \ntwo\n\nthree")
    wiki.change(id, edits=edit("two", "2"), by=QA)
    wiki.change(id, body="three\n\nnew\n\n2\n\none\nline", if_match=2, by=seat("dev", "t3"))
    assert [(p.line, p.begins, p.turn) for p in wiki.get(id, authors=True).paragraphs] == [
        (1, "three", "t1"),
        (3, "new", "t3"),
        (5, "2", "t2"),
        (7, "one line", "t1"),
    ]


def test_the_pieces_of_a_long_text_add_up_to_it(wiki):
    body = 'a "line"\n' * 30 + "漢字😀" * 50
    id, pieces, offset = wiki.new("a", body), [], 0
    while offset is not None:
        page = wiki.get(id, offset=offset, max_bytes=100)
        pieces.append(page.body)
        offset = page.next_offset
    assert "".join(pieces) == body
    assert max(len(piece.encode()) for piece in pieces) <= 100


def test_a_link_follows_its_page_although_another_takes_the_title(wiki):
    source = wiki.new("Index", "[[runbook|how]] `[[code]]` [[ops/Pager#Top]]\n```\n[[x]]\n```\n")
    assert [(link.text, link.id) for link in wiki.get(source).links] == [
        ("runbook", None),
        ("ops/Pager", None),
    ]
    target = wiki.new("Runbook")
    wiki.change(target, title="On call", space="ops")
    assert wiki.get("eng/Runbook").id == target
    with rejected("renamed", "is now ops/On call"):
        wiki.change("eng/Runbook", append="x")
    successor, later = wiki.new("Runbook"), wiki.new("Later", "[[Runbook]]")
    wiki.change(source, append="more", space="ops")
    assert wiki.get(source).links[0].page == "ops/On call"
    assert [page.id for page in wiki.get(target).backlinks] == [source]
    assert [page.id for page in wiki.get(successor).backlinks] == [later]
    wiki.change(target, trashed=True)
    assert wiki.titles(links_to=successor) == ["Later", "Index"]


def test_parents_have_no_circles_and_a_limited_depth(wiki):
    wiki.new("0")
    for level in range(1, MAX_DEPTH):
        wiki.new(str(level), parent=str(level - 1))
    assert [page.page for page in wiki.get("eng/2").above] == ["eng/0", "eng/1"]
    with rejected("too_deep"):
        wiki.change("eng/0", parent=wiki.new("top"))
    with rejected("circle"):
        wiki.change("eng/0", parent="eng/3")
    with rejected("bad_parent"):
        wiki.new("x", space="ops", parent="eng/0")
    for change in ({"trashed": True}, {"space": "ops"}):
        with rejected("has_children"):
            wiki.change("eng/1", **change)


def test_two_racing_moves_cannot_make_a_circle(wiki):
    a, b = wiki.new("a"), wiki.new("b")
    moves = [wiki.propose(commands.CHANGE, page=x, parent=y) for x, y in ((a, b), (b, a))]
    for move in moves:
        wiki.tester.append(move)
    assert (wiki.get(a).parent, wiki.get(b).parent) == (b, None)


def test_the_trash_frees_a_title_and_restore_claims_it_again(wiki):
    parent = wiki.new("parent")
    id = wiki.new("a", "text", parent=parent)
    wiki.change(id, trashed=True)
    wiki.change(parent, trashed=True)
    with rejected("trashed"):
        wiki.change(id, append="x")
    wiki.new("A")
    with rejected("title_taken"):
        wiki.change(id, trashed=False)
    wiki.change(id, trashed=False, title="b")
    assert (wiki.get(id).body, wiki.get(id).parent) == ("text", None)
    assert wiki.titles(trashed=True) == ["parent"]


def test_a_purge_removes_every_row_and_blocks_late_records(wiki):
    id = wiki.new("a", "secret [[b]]")
    with rejected("not_trashed"):
        wiki.write(commands.PURGE, page=id)
    wiki.change(id, trashed=True)
    late = wiki.propose(commands.CHANGE, page=id, trashed=False)
    wiki.write(commands.PURGE, page=id)
    assert wiki.tester.append(late).verdict == "deleted"
    for table in ("page", "revision", "body", "address", "link", "follower"):
        assert wiki.tester.tables.all(f"SELECT * FROM {table}") == []
    with pytest.raises((Rejected, WriteRefused)):
        wiki.change(id, trashed=False)


@pytest.mark.parametrize("recent", [False, True])
def test_a_list_is_paged(wiki, recent):
    for title in ("a", "b/c", "d", "e", "f"):
        wiki.new(title)
    titles, after = [], ""
    while after is not None:
        page = wiki.read(questions.LIST, limit=2, after=after, recent=recent)
        titles, after = titles + [one.title for one in page.pages], page.next
    assert titles == sorted(["a", "b/c", "d", "e", "f"], reverse=recent)
    with rejected("bad_cursor"):
        wiki.titles(after="x", recent=recent)


def test_new_mentions_and_followers_are_woken(wiki):
    id = wiki.new("a", "Ask @Lead, not `@code` or me@host.com.\nport 80\n")
    assert wiki.last_wake().to == {"lead": "mentioned"}
    wiki.change(id, edits=edit("80", "443 @ops"), by=QA)
    wake = wiki.last_wake()
    assert (wake.conversation, wake.to) == (f"pages:{id}", {"dev": "followed", "ops": "mentioned"})
    assert wake.text.endswith("- port 80\n+ port 443 @ops")
    wiki.change(id, followers={"remove": ["dev"]})
    wiki.change(id, append="by dev", by=DEV)
    wiki.change(id, title="b", by=seat("lead"))
    assert wiki.last_wake().to == {"qa": "followed"}
    assert "title: eng/a -> eng/b" in wiki.last_wake().text


def test_a_due_review_wakes_the_owner_once_for_each_date(wiki):
    id = wiki.new("a", review_by="2027-01-10")
    assert wiki.read(questions.DUE, today="2027-01-09").pages == []
    for day in ("2027-01-10", "2027-02-01"):
        wiki.change(id, review_by=day)
        assert [page.id for page in wiki.read(questions.DUE, today=day).pages] == [id]
        marks = [wiki.write(commands.MARK_DUE, page=id, review_by=day) for _ in range(2)]
        assert [mark.outcome for mark in marks] == ["applied", "unchanged"]
        assert wiki.read(questions.DUE, today=day).pages == []
    due = [wake.to for wake in wiki.tester.wakes() if wake.event_type == "page.review_due"]
    assert due == [{"dev": "review_due"}] * 2
    with rejected("owner_needed"):
        wiki.change(id, owner=None)


def test_a_number_sign_after_a_space_belongs_to_the_title():
    found = markup.links("[[Issue #12]] [[Issue #13#Cause]] [[Deploys#Roll back]]", ())
    assert [link.text for link in found] == ["Issue #12", "Issue #13", "Deploys"]
