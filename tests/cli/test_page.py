"""`crewlet page`, the page tools and `turn.pages` on a real node."""

import json
import re
import shlex
from pathlib import Path

import pytest

from crewlet import Rejected
from crewlet.cli.commands import run_line
from crewlet.cli.knowledge import page_edit
from tests.cli.operated import operated

pytestmark = pytest.mark.real


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    data = tmp_path_factory.mktemp("pages") / "data"
    with operated(data, more="space: eng\n") as running:
        yield running, data


@pytest.fixture
def page(node, monkeypatch, capsys, tmp_path):
    monkeypatch.setenv("CREWLET_DATA", str(node[1]))
    monkeypatch.delenv("CREWLET_ON", raising=False)
    monkeypatch.setenv("EDITOR", "editor")
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))

    def run(line, code=0):
        assert run_line(f"page {line}") == code, capsys.readouterr().err
        return capsys.readouterr()

    return run


def test_a_page_from_its_creation_to_its_purge(page):
    page("new Life --body 'port 80\n' --owner dev")
    page("edit eng/life --replace 80 443 -m tls")
    page("move eng/life --title 'Life cycle'")
    page("set 'eng/life cycle' --review-by 2099-01-01 --unfollow dev")
    shown = page("show eng/Life")
    assert (shown.out, "review_by: 2099-01-01" in shown.err) == ("port 443\n", True)
    assert "-port 80\n+port 443\n" in page("diff eng/Life").out
    assert "eng/Life cycle  port 443" in page("search 443").out
    assert "port 443" in page("show eng/Life --authors").out
    page("restore 'eng/life cycle' --version 1")
    page("trash 'eng/life cycle'")
    assert [
        row["changes"][0] for row in json.loads(page("history 'eng/life cycle' -o json").out)
    ] == [*("trashed", "edited", "review_changed", "renamed", "edited", "created")]
    assert "--yes" in page("purge 'eng/life cycle'", 3).err
    page("purge 'eng/life cycle' --yes")
    assert json.loads(page("ls --trashed -o json").out) == []


def test_unknown_names_are_refused_with_the_known_ones(page):
    assert "the spaces are eng" in page("new hr/a --body x", 2).err
    assert re.search("there are: .*dev", page("new a --body x --owner zed", 2).err)


def editing(monkeypatch, page, meanwhile, old, new):
    def editor(command, path):
        page(meanwhile)
        path.write_text(path.read_text().replace(old, new))

    monkeypatch.setattr(page_edit, "_run_editor", editor)


def test_edit_merges_a_change_in_another_place(page, monkeypatch, tmp_path):
    page("new Merge --body 'one\n\ntwo\n'")
    editing(monkeypatch, page, "edit eng/Merge --replace one 1", "two", "2")
    assert "merged with version 2" in page("edit eng/Merge").err
    assert page("show eng/Merge").out == "1\n\n2\n"
    assert list(tmp_path.iterdir()) == []


def test_edit_keeps_the_text_after_a_conflict_and_says_how_to_save_it(page, monkeypatch):
    page("new Clash --body one")
    editing(monkeypatch, page, "edit eng/Clash --replace one theirs", "one", "mine")
    command = page("edit eng/Clash", 3).err.partition("to save it: crewlet page ")[2]
    assert Path(shlex.split(command)[-1]).read_text() == "mine"
    assert page("show eng/Clash").out == "theirs"
    page(command)
    assert page("show eng/Clash").out == "mine"


def test_a_dry_run_and_a_bad_file_change_nothing(page, tmp_path):
    (tmp_path / "Imported.md").write_text("text")
    assert "create 1 (dry run" in page(f"import {tmp_path} --dry-run").err
    (tmp_path / "bad.md").write_bytes(b"\n\xe9")
    assert page(f"import {tmp_path}", 3).err.startswith("bad.md:2: ")
    page("show eng/Imported", 3)
    assert "create 2" in page(f"import {tmp_path} --encoding cp1252").err
    page(f"export {tmp_path}/out -n")
    assert not (tmp_path / "out").exists()
    page(f"export {tmp_path}/out")
    assert (tmp_path / "out" / "bad.md").read_text().endswith("---\n\né")


def test_a_turn_writes_searches_and_reads_in_pieces(node, page, monkeypatch):
    body, seen = "a long line of text\n" * 2000 + "the needle", {}

    async def work(turn):
        made = await turn.pages.create("By a seat", body)
        await turn.pages.edit(made["id"], "needle", "pin")
        try:
            await turn.pages.create("BY A SEAT")
        except Rejected as rejected:
            seen["reason"] = rejected.reason
        with pytest.raises(Rejected, match="To create a page, leave out `page`"):
            await turn.pages.update("eng/New", body="text")
        first = await turn.pages.get("eng/by a seat")
        rest = await turn.pages.get(made["id"], offset=first["next_offset"])
        seen["body"], seen["turn"] = first["body"] + rest["body"], first["turn"] == turn.turn_id
        seen["diff"] = (await turn.pages.get(made["id"], diff_from=1))["diff"]
        seen["listed"] = (await turn.pages.list(owner="ops"))["pages"][0]["title"]
        seen["level"] = (await turn.pages.search("pin"))["level"]

    monkeypatch.setattr(node[0], "work", work)
    assert run_line("send ops go --wait") == 0
    assert "+the pin" in seen.pop("diff")
    assert seen == {
        "reason": "title_taken",
        "body": body.replace("needle", "pin"),
        "turn": True,
        "listed": "By a seat",
        "level": "stale",
    }
