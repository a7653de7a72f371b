"""Ranked search, and the index behind it."""

import re

import pytest

from crewlet.features.knowledge.pages import commands, questions
from crewlet.features.knowledge.pages.domain import PAGES
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.search import by_words
from crewlet.storage.statelog.search import index as index_module
from crewlet.storage.statelog.search.index import SearchIndex
from crewlet.storage.statelog.search.text import MAX_PHRASE_TOKENS, MAX_QUERY_TOKENS, terms
from tests.features.knowledge.pages.wiki import Wiki

pytestmark = [pytest.mark.slow, pytest.mark.certifies(277)]


def test_a_title_ranks_above_a_body_and_the_snippet_shows_the_words(wiki):
    filler = "Übrigens: nothing to see here.\n" * 50
    wiki.new("Notes", f"{filler}We deployed the Größe service on Friday.\n{filler}")
    wiki.new("Deploying", "Steps.")
    wiki.new("Deploy", space="ops")
    assert wiki.found("deploy", space="ENG") == ["eng/Deploying", "eng/Notes"]
    (hit,) = wiki.read(questions.SEARCH, query="grosse friday").hits
    assert hit.snippet.startswith("We deployed the Größe service")
    assert hit.offset == len(filler)


def test_all_words_rank_before_beginnings_and_single_words(wiki):
    wiki.new("a", "rotate the pager keys")
    wiki.new("b", "keys of kubernetes")
    assert wiki.found("keys rotate") == ["eng/a", "eng/b"]
    assert wiki.found("kube") == ["eng/b"]
    assert wiki.found('"keys pager"') == []
    loose = wiki.read(questions.SEARCH, query="please rotate keys!")
    assert ([hit.page for hit in loose.hits], loose.matched) == (["eng/a", "eng/b"], "some")


@pytest.mark.parametrize(
    "text, query",
    [
        ("本番環境へのデプロイ手順を説明します", "デプロイ"),
        ("数据库备份每天运行", "备份"),
        ("数据库备份每天运行", "如何备份数据"),
        ("用Redis缓存", "redis"),
        ("배포를 시작합니다", "배포"),
        ("การสำรองข้อมูลรายวัน", "ข้อมูล"),
        ("Резервное копирование", "КОПИРОВАНИЕ"),
        ("النَّسْخ الاحتياطي", "النسخ"),
        ("डेटा का बैकअप", "बैकअप"),
        ("Łódź déploiement", "lodz DEPLOIEMENT"),
    ],
)
def test_text_in_other_languages_is_found(wiki, text, query):
    wiki.new("a", "x\n" * 200 + text)
    wiki.new("b", "天气 ロプ 포배 कब")
    assert [hit.snippet for hit in wiki.read(questions.SEARCH, query=query).hits] == [text]


def test_a_query_is_never_syntax(wiki):
    wiki.new("a", "NOT a title: c++ and ENG-7 near body")
    for query in ("NOT", 'title:"', "(c++", "ENG-7*", "NEAR(", "^body", "-a", "{a}\x00", "a AND"):
        assert wiki.found(query) == ["eng/a"], query
    for query in ('"', "*", " ", "\u0301", '""', "😀"):
        assert wiki.found(query) == []
    assert wiki.read(questions.SEARCH, query="a").indexing is False


def test_search_follows_edits_the_trash_and_purges(wiki):
    id = wiki.new("a", "old")
    assert wiki.found("old") == ["eng/a"]
    wiki.change(id, body="new", if_match=1)
    assert (wiki.found("old"), wiki.found("new")) == ([], ["eng/a"])
    wiki.change(id, trashed=True)
    assert wiki.found("new") == []
    wiki.change(id, trashed=False)
    assert wiki.found("new") == ["eng/a"]


def caught_up(index, wiki):
    while index.step(wiki.tester.tables):
        pass
    return index


def test_an_index_says_that_it_is_behind(wiki, monkeypatch):
    monkeypatch.setattr(index_module, "STEP_ROWS", 2)
    index, tables = SearchIndex(PAGES.corpus), wiki.tester.tables
    for title in "abc":
        wiki.new(title, "word")
    index.step(tables)
    assert (len(index.search(tables, "word").ids), index.search(tables, "word").indexing) == (
        2,
        True,
    )
    assert not caught_up(index, wiki).search(tables, "word").indexing
    wiki.new("d", "word")
    assert index.search(tables, "word").indexing


def test_a_purge_removes_the_words_from_the_file(wiki, tmp_path):
    id = wiki.new("a", "hunter2secret")
    index = caught_up(SearchIndex(PAGES.corpus, tmp_path / "index"), wiki)
    wiki.change(id, trashed=True)
    wiki.write(commands.PURGE, page=id)
    wiki.new("b")
    assert caught_up(index, wiki).search(wiki.tester.tables, "hunter2secret").ids == ()
    index.close()
    assert b"hunter2secret" not in (tmp_path / "index").read_bytes()


@pytest.mark.parametrize("damage", ["missing", "header", "middle", "other rows"])
def test_a_damaged_or_foreign_index_is_rebuilt(wiki, tmp_path, damage):
    path, id = tmp_path / "index", wiki.new("a", "word")
    caught_up(SearchIndex(PAGES.corpus, path), wiki).close()
    assert path.stat().st_mode & 0o777 == 0o600
    data = path.read_bytes()
    if damage == "missing":
        path.unlink()
    elif damage == "other rows":
        wiki = Wiki()
        wiki.new("b", "other", space="ops")
        id = wiki.new("c", "word")
    else:
        kept = 0 if damage == "header" else 2 * 4096
        path.write_bytes(data[:kept] + b"\xff" * (len(data) - kept))
    index = caught_up(SearchIndex(PAGES.corpus, path), wiki)
    assert index.search(wiki.tester.tables, "word").ids == (id,)
    index.close()


def test_a_question_is_searched_by_its_keywords(wiki):
    wiki.new("Eviction", "Evict nodes that are gone.")
    wiki.new("Diary", "How do I know? A node may be evicted. " + "Other words. " * 50)
    wiki.new("Help desk", "IT resets passwords.")
    wiki.new("Banking", "Reset passwords yourself.")
    assert wiki.found("How do I evict a node?") == ["eng/Eviction", "eng/Diary"]
    assert wiki.found("does IT reset passwords") == ["eng/Help desk", "eng/Banking"]
    assert wiki.found("evict a node") == ["eng/Eviction", "eng/Diary"]
    for exact in ('how do "I" evict', "how do I"):
        assert wiki.found(exact) == ["eng/Diary"]


def test_a_page_with_all_words_comes_first_and_hides_no_other(wiki):
    for number in range(9):
        wiki.new(f"Pager {number}", "pager pager")
    wiki.new("Long", "rotate " + "other words " * 200 + "pager")
    hits = wiki.read(questions.SEARCH, query="pager rotate").hits
    assert hits[0].page == "eng/Long"
    assert [hit.matched for hit in hits] == ["all"] + ["some"] * 9


@pytest.mark.parametrize(
    "text, query",
    [
        *(("authentication", "authentication"[:length]) for length in range(3, 15)),
        ("Sanitize the deployment", "deploym sanitiz"),
        *(("getShippingMethod()", q) for q in ("shipping", "ShippingMethod", "shipping method")),
        ("parseHTTPResponse", "httpresp"),
        ("base64Encode", "encode"),
    ],
)
def test_beginnings_and_parts_of_names_are_found(wiki, text, query):
    wiki.new("a", "x\n" * 200 + text)
    hits = wiki.read(questions.SEARCH, query=query).hits
    assert [(hit.snippet, hit.matched) for hit in hits] == [(text, "all")]


def test_the_query_as_typed_ranks_first(wiki):
    wiki.new("University", "university; count each retry")
    wiki.new("b", "The universe has a retry count. " + "Other words. " * 50)
    for query in ("universe", "retry count"):
        assert wiki.found(query) == ["eng/b", "eng/University"]


def test_the_work_of_a_search_is_bounded(wiki, monkeypatch):
    for number in range(40):
        wiki.new(f"p{number}", "a " * MAX_PHRASE_TOKENS)
    assert wiki.found('"' + "a " * 400 + '"')
    long_terms = terms(" ".join("a-" * 20 + str(number) for number in range(20)))
    assert sum(len(term.text.split()) for term in long_terms) <= MAX_QUERY_TOKENS
    with monkeypatch.context() as patch, pytest.raises(Rejected, match="fewer"):
        patch.setattr(index_module, "SEARCH_CPU_S", -1)
        wiki.found("a")
    assert wiki.found("p7") == ["eng/p7"]


@pytest.mark.parametrize("name", ["C++", "C#", ".NET", "A*", "Notepad++", "$PATH"])
def test_a_symbol_that_belongs_to_a_name_counts(wiki, name):
    bare = name.strip("+#.*$")
    wiki.new(f"Plan {bare}", f"The style of plan {bare}.")
    wiki.new("Guide", f"Not {bare}.\n" + "Other words.\n" * 30 + f"Our style for ({name}).")
    for query in (name, f"{name.lower()} style", f"{name} zebra"):
        assert wiki.found(query)[0] == "eng/Guide", query
    assert name in wiki.read(questions.SEARCH, query=name).hits[0].snippet
    assert len(wiki.found(bare)) == 2


def test_a_page_with_common_words_is_scored_once(wiki, monkeypatch):
    for number in range(6):
        wiki.new(f"p{number}", "pager keys" if number % 2 else "keys of the pager")
    wiki.new("other", "keys")
    index = caught_up(SearchIndex(PAGES.corpus), wiki)
    scores = []
    index._db.create_scalar_function("counted", lambda score: scores.append(score) or score)
    counting = re.sub(r"bm25\(.*?\)", r"counted(\g<0>)", by_words._SEARCH)
    monkeypatch.setattr(by_words, "_SEARCH", counting)
    found = index.search(wiki.tester.tables, "pager keys")
    assert [match.matched for match in found.matches] == ["all"] * 6 + ["some"]
    assert len(scores) == 7
