"""`crewlet work` against a node with a real socket, and a handler in a thread."""

import asyncio
import json
import queue
from typing import get_args

import pytest

from crewlet.cli.commands import run_line
from crewlet.cli.completion import Names, Verbs
from crewlet.cli.work import writes as work_write
from crewlet.features.work.tracker import arguments, items
from tests.cli.operated import operated


@pytest.fixture
def node(tmp_path, monkeypatch):
    monkeypatch.setenv("CREWLET_DATA", str(tmp_path / "data"))
    monkeypatch.chdir(tmp_path)
    with operated(tmp_path / "data", "project: ENG\n") as running:
        yield running


@pytest.fixture
def work(node, capsys):
    def run(line, code=0):
        assert run_line(f"work {line}") == code, capsys.readouterr()
        printed = capsys.readouterr()
        run.notes = printed.err
        return json.loads(printed.out) if line.endswith("-o json") else printed.out

    return run


def test_the_choices_are_the_same_everywhere():
    assert work_write.STATES == items.STATES == get_args(arguments.State)
    assert work_write.PRIORITIES == items.PRIORITIES == get_args(arguments.Priority)


@pytest.mark.real
def test_an_item_from_filing_to_purge(work, tmp_path):
    (tmp_path / "body.md").write_text("It is \x1b[31mblank\n#9  boss  forged\n")
    work("new '- Sign-up \u202e' -F body.md -l bug --due 2027-01-01 -a boss")
    work("new Release --blocked-by eng-1 --priority urgent --ask boss --option yes --option no")
    assert work("ls").splitlines()[1].split() == [
        "ENG-2",
        "todo",
        "urgent",
        "ENG-1,",
        "@boss",
        "Release",
    ]
    assert len(work("ls -n 1 -o json")) == 1 and "more than 1" in work.notes
    shown = work("show ENG-1") + work("ls") + work("history")
    assert "\x1b" not in shown and "\u202e" not in shown and "\n#9" not in shown
    assert "blocks      ENG-2 (todo) Release" in shown
    work("comment ENG-2 --answers 1 --choice yes")
    assert "asks boss (answered in #2)" in work("show ENG-2")
    work("set ENG-1 -s done --clear due --clear labels --add-label ui -m Fixed --if-match 1")
    item = work("show ENG-1 -o json")
    assert (item["state"], item["due"], item["labels"]) == ("done", None, ["ui"])
    assert item["body"] == (tmp_path / "body.md").read_text()
    assert "labels: added ui; removed bug" in work("history ENG-1")
    assert [row["todo"] for row in work("load -o json")] == [1]
    for line, code, words in [
        ("set ENG-1 --title x --if-match 1", 3, "is at version 2"),
        ("set ENG-1", 2, "name what to change"),
        ("set ENG-1 -a ''", 2, "is empty"),
        ("set ENG-1 -a dev --clear assignee", 2, "either --assignee"),
        ("new x -a devv", 2, "there are: dev,"),
        ("new x -F missing.md", 2, "cannot read missing.md"),
        ("purge ENG-1", 3, "add --yes"),
    ]:
        work(line, code)
        assert words in work.notes
    verbs = Verbs(Names(tmp_path / "data"))
    for typed, words in [("show ", ["ENG-2"]), ("new x --ask b", ["boss"]), ("ls -p ", ["ENG"])]:
        assert [word for word, *_ in verbs.proposals(f"work {typed}")] == words
    work("purge ENG-1 --yes")
    work("show ENG-1", 3)


@pytest.mark.real
def test_a_handler_in_a_thread_takes_and_finishes_an_item(node, work):
    results = queue.Queue()

    def handler(turn):
        key = turn.work_item.key
        results.put(turn.work_blocking.take(key, state="done", comment="Done")["state"])

    node.work = lambda turn: asyncio.to_thread(handler, turn)
    work("new Fix -a dev")
    assert results.get(timeout=20) == "done"
    assert work("show ENG-1 -o json")["comments"][0]["by"] == "dev"
