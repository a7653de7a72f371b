"""`crewlet answer` and `--attach` against a node with a real socket."""

import json

import pytest

from crewlet.cli.commands import run_line
from tests.cli.operated import operated

pytestmark = pytest.mark.real


@pytest.fixture
def run(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("CREWLET_DATA", str(tmp_path / "data"))
    monkeypatch.chdir(tmp_path)

    def run(line, code=0):
        assert run_line(f"{line} -o json") == code, capsys.readouterr()
        printed = capsys.readouterr()
        return printed.err + printed.out if code else json.loads(printed.out)

    with operated(tmp_path / "data", "project: ENG\nartifacts: true\n"):
        yield run


@pytest.mark.certifies(869)
def test_one_command_answers_each_row(run):
    run("work new Licence -a dev --ask boss --option MIT --option Apache-2.0")
    run("work new Name -a dev --ask boss")
    run("work new Good -a dev -s review")
    run("work new Bad -a dev -s review")
    run("work new Free")
    run("seat pause ops")
    assert len(run("todo")) == 6
    assert "MIT | Apache-2.0" in run("approve ENG-1", 2)
    assert "crewlet answer ENG-5" in run("approve ENG-5", 3)
    texts = ["'mit: it is short'", "Lumen", "Yes", "'Add a test'", "dev"]
    for number, text in enumerate(texts, 1):
        run(f"answer eng-{number} {text}")
    run("answer ops yes")
    assert run("todo") == []
    assert run("work show ENG-1")["comments"][1]["choice"] == "MIT"
    assert run("work show ENG-3")["state"] == "done"
    assert run("work show ENG-4")["comments"][0]["text"] == "Add a test"
    assert "crewlet report" in run("answer nothing yes", 3)


def test_a_file_is_attached_once_however_often_it_is_given(run, tmp_path):
    (tmp_path / "a [1].png").write_bytes(b"picture")
    run("work new Fix -b Look --attach 'a [1].png'")
    for _ in range(2):
        run("work comment ENG-1 --attach 'a [1].png'")
    item = run("work show ENG-1")
    (stored,) = run("artifact ls --item ENG-1")
    assert item["body"].startswith("Look\n\n![a 1.png](#/artifacts/")
    assert {one["text"] for one in item["comments"]} == {f"![a 1.png](#/artifacts/{stored['id']})"}
