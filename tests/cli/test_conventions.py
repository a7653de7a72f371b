"""What people type out of habit: --version, help, synonyms, texts with a dash, completion."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from crewlet.cli import entry
from crewlet.cli.app import app, run
from crewlet.cli.commands import run_line
from crewlet.cli.common.groups import find
from crewlet.common.version import __version__
from tests.cli.conftest import Send

pytestmark = pytest.mark.field("UE")


@pytest.fixture
def here(node, tmp_path, monkeypatch):
    monkeypatch.setenv("CREWLET_DATA", str(tmp_path / "data"))
    monkeypatch.delenv("CREWLET_ON", raising=False)
    return node


def test_version_and_help_work_as_in_other_tools(capfd):
    assert run(["--version"]) == 0
    assert capfd.readouterr().out == f"crewlet {__version__}\n"
    assert run(["help"]) == run(["help", "seat", "pause"]) == 0
    shown = capfd.readouterr().out
    assert "First steps" in shown
    assert "Usage: crewlet seat pause" in shown
    assert run(["help", "sead"]) == 2
    assert "did you mean" in capfd.readouterr().err


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("seat ls", "seats"),
        ("seat list", "seats"),
        ("dlq ls", "dlq list"),
        ("node list", "node ls"),
        ("stop", "drain"),
    ],
)
def test_a_synonym_names_the_same_command(typed, meant):
    assert find(app, typed.split()) == find(app, meant.split())


@pytest.mark.real
def test_a_synonym_and_a_leading_crewlet_work_in_the_shell(here, capfd):
    assert run_line("crewlet seat ls", "json") == 0
    assert json.loads(capfd.readouterr().out)[0]["handle"] == "dev"


@pytest.mark.parametrize("word", ["restart", "logs", "start"])
def test_a_command_of_other_tools_names_the_way(word, capfd):
    assert run([word]) == 2
    assert "`crewlet up`" in capfd.readouterr().err


@pytest.mark.real
@pytest.mark.field("R32")
@pytest.mark.parametrize("text", ["- fix the login", "-only this", "--- a/file\n+++ b/file", "-1"])
def test_a_text_may_begin_with_a_dash(here, text):
    assert run(["send", "dev", text, "--sender", "-x y", "-o", "json"]) == 0
    sent = [one for one in here.asked if isinstance(one, Send)]
    assert [(one.handle, one.text, one.sender) for one in sent] == [("dev", text, "-x y")]


@pytest.mark.field("R32")
@pytest.mark.parametrize(
    "words", ["ask qa", "run complete dev r1", "run fail dev r1", "run ask dev r1", "seat hold dev"]
)
def test_every_free_text_may_begin_with_a_dash(words, tmp_path, monkeypatch, capfd):
    monkeypatch.setenv("CREWLET_TURN_ID", "t1")
    assert run([*words.split(), "- one", "--data", str(tmp_path)]) == 3  # no node runs


@pytest.mark.real
def test_a_mistyped_option_is_not_sent_as_a_text(here, capfd):
    assert run(["send", "dev", "--sendr"]) == 2
    assert "put `--` before it" in capfd.readouterr().err
    assert run(["send", "dev", "--", "--sendr"]) == 0
    assert [one.text for one in here.asked if isinstance(one, Send)] == ["--sendr"]


@pytest.mark.real
@pytest.mark.parametrize("name", ["bash", "zsh", "fish"])
def test_the_completion_script_is_valid_in_its_shell(name, capfd):
    assert run(["completion", name]) == 0
    if (program := shutil.which(name)) is None:
        pytest.skip(f"{name} is not installed")
    script = capfd.readouterr().out
    assert "_CREWLET_COMPLETE" in script
    subprocess.run([program, "-n"], input=script, text=True, check=True)


@pytest.mark.real
def test_bash_completes_the_seats_of_the_running_node(operated, shell):
    script = (
        'eval "$(crewlet completion bash)"; COMP_WORDS=(crewlet seat pause de); COMP_CWORD=3; '
        '_crewlet_completion crewlet; echo "${COMPREPLY[@]}"'
    )
    environment = shell.environment(CREWLET_DATA=str(shell.folder / "data"))
    environment["PATH"] = f"{Path(sys.executable).parent}:{environment['PATH']}"
    done = subprocess.run(["bash", "-c", script], env=environment, capture_output=True, check=True)
    assert done.stdout.split() == [b"dev"]


@pytest.mark.field("L9")
def test_another_system_is_refused_in_one_line(monkeypatch):
    monkeypatch.setattr(sys, "platform", "freebsd14")
    monkeypatch.setattr(entry, "obey_early", lambda: None)
    with pytest.raises(SystemExit, match="only Linux and macOS are supported"):
        entry.main()
