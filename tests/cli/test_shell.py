"""`crewlet shell -c`, scripts, and the same verbs as commands: real processes, a real socket."""

import inspect
import json
import os
import re
import shlex
import subprocess
from pathlib import Path

import click
import pytest

from crewlet.broker import health
from crewlet.cli.app import app
from crewlet.cli.commands import LEAVE, console, run_line
from crewlet.turns.pacing.pace import Pace
from tests.cli.conftest import COMMAND, Shell
from tests.cli.operated import FILE, Running
from tests.cli.test_guide import commands

pytestmark = pytest.mark.slow

GUIDE = Path(__file__).parents[2] / "docs" / "guide" / "shell.md"


@pytest.fixture
def here(operated: Running, shell: Shell, monkeypatch: pytest.MonkeyPatch) -> Running:
    """Point lines that run in this process at the test's node."""
    monkeypatch.setenv("CREWLET_DATA", str(shell.folder / "data"))
    monkeypatch.delenv("CREWLET_ON", raising=False)
    return operated


# -- -c and scripts -----------------------------------------------------------------------


@pytest.mark.real
def test_a_line_is_a_command_without_the_word_crewlet(operated: Running, shell: Shell):
    by_shell = shell.run("shell", "-c", "seat show dev -o json")
    by_command = shell.run("seat", "show", "dev", "-o", "json")
    assert by_shell.returncode == by_command.returncode == 0
    assert by_shell.stdout == by_command.stdout
    assert json.loads(by_shell.stdout)["handle"] == "dev"


@pytest.mark.real
def test_lines_run_in_order_and_share_the_output_format(operated: Running, shell: Shell):
    run = shell.run(
        "shell", "-o", "jsonl", "-c", "seat hold dev\nwhy dev", "-c", "seat release dev"
    )
    assert run.returncode == 0, run.stderr
    held, why, released = map(json.loads, run.stdout.splitlines())
    assert (held["changed"], why["code"], released["changed"]) == (True, "held", True)


@pytest.mark.real
def test_the_first_failed_line_ends_the_shell_with_its_code(operated: Running, shell: Shell):
    run = shell.run("shell", "-c", "seat hold nobody", "-c", "seat hold dev")
    assert run.returncode == 3
    assert b"there is no seat 'nobody' in this company; agent seats: dev, ops" in run.stderr
    assert shell.run("shell", "-c", "seat hold").returncode == 2
    assert json.loads(shell.run("seat", "show", "dev", "-o", "json").stdout)["holds"] == []


@pytest.mark.real
def test_a_script_comes_from_a_pipe(operated: Running, shell: Shell):
    lines = b"# a comment\n\nseat hold dev   # why not\nexit\nseat hold ops\n"
    assert shell.run("shell", stdin=lines).returncode == 0
    held = [
        json.loads(shell.run("seat", "show", seat, "-o", "json").stdout)["holds"]
        for seat in ("dev", "ops")
    ]
    assert held == [["operator"], []]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("seets", "did you mean seats"),
        ("__import__('os')", "unknown command"),
        ("up", "outside this shell"),
        ("shell", "outside this shell"),
        ("seat hold 'dev", "unclosed quote"),
        ("seat hold dev \\", "trailing backslash"),
        ("!ls", "unknown command"),
        ("$(reboot)", "unknown command"),
        ("help seat hodl", "did you mean hold"),
        ("help nope", "`help --all` lists them"),
    ],
)
def test_an_unknown_command_is_refused_with_a_hint(
    line: str, message: str, capsys: pytest.CaptureFixture[str]
):
    assert run_line(line) == 2
    printed = capsys.readouterr()
    assert printed.out == ""
    assert message in printed.err


@pytest.mark.real
def test_without_a_node_the_shell_exits_with_3(shell: Shell):
    for arguments in (("-c", "ps"), ()):
        run = shell.run("shell", *arguments, stdin=b"ps\n")
        assert run.returncode == 3
        assert b"no crewlet node runs on" in run.stderr


@pytest.mark.real
def test_on_forwards_a_request_to_another_node(operated: Running, shell: Shell):
    for on in (("--on", "n1"), ()):
        run = shell.run("shell", *on, "-c", "status -o json")
        assert json.loads(run.stdout)["node"] == "n1"
    for arguments in (("shell", "--on", "n7", "-c", "ps"), ("ps", "--on", "n7")):
        run = shell.run(*arguments)
        assert (run.returncode, run.stderr) == (
            3,
            b"crewlet: no node n7 answers; see `crewlet node ls`\n",
        )
    run = shell.run("trace", "on", "dev", "--on", "n7")
    assert run.returncode == 3 and b"no node n7 answers" in run.stderr


@pytest.mark.real
@pytest.mark.parametrize("way", [("events", "--follow", "--last", "1"), ("trace", "on", "dev")])
def test_following_with_on_exits_with_0_when_the_node_stops(
    way: tuple[str, ...], operated: Running, shell: Shell
):
    assert shell.run("seat", "hold", "dev").returncode == 0
    with subprocess.Popen(
        [*COMMAND, *way, "--on", "n1", "-o", "jsonl"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        env=shell.environment(),
    ) as follower:
        assert follower.stdout is not None
        assert follower.stdout.readline()
        operated.run(operated.node.stop())
        _, message = follower.communicate(timeout=20)
    assert (follower.returncode, message) == (0, b"")


# -- help ---------------------------------------------------------------------------------


def verbs() -> list[str]:
    return [name for name, _ in commands(console)]


def test_the_shell_has_the_commands_that_ask_a_node_and_no_others():
    asking = {
        name
        for name, command in commands(app)
        if any("--on" in parameter.opts for parameter in command.params)
    }
    # `secret set` would take the rest of a piped script as its value.
    assert asking == {*verbs(), "shell", "secret ls", "secret set"}
    assert not set(LEAVE) & set(console.commands)


@pytest.mark.parametrize("verb", verbs())
def test_every_verb_has_help_with_an_example(verb: str, capsys: pytest.CaptureFixture[str]):
    assert run_line(f"help {verb}") == 0
    text = capsys.readouterr().out
    assert text.startswith("Usage: crewlet " + verb)
    assert re.search(rf"^ +crewlet {verb}( |$)", text, re.MULTILINE), text
    assert text.isascii()


@pytest.mark.parametrize("noun", list(console.commands))
def test_help_has_verbs_in_the_order_of_the_table_and_the_same_options(
    noun: str, capsys: pytest.CaptureFixture[str]
):
    command = console.commands[noun]
    run_line(f"help {noun}")
    by_help = capsys.readouterr().out
    if isinstance(command, click.Group):
        _, _, listed = by_help.partition("Commands:\n")
        assert re.findall(r"^  (\S+)", listed, re.MULTILINE)[: len(command.commands)] == list(
            command.commands
        )
    run_line(f"{noun} --help")
    assert capsys.readouterr().out == by_help


@pytest.mark.real
def test_top_once_prints_a_table(here: Running, capsys: pytest.CaptureFixture[str]):
    run_line("seat hold dev")
    run_line("send dev hello")
    capsys.readouterr()
    assert run_line("top --once") == 0
    node, seats, _, header, row = capsys.readouterr().out.splitlines()
    assert node.startswith("n1  cpu") and seats == "2 seats, 2 of them here, 1 busy"
    assert header.startswith("HANDLE  OWNER  STATE") and row.startswith("dev     n1     resting")


@pytest.mark.real
def test_events_reports_that_no_event_matches(here: Running, capsys: pytest.CaptureFixture[str]):
    for line, message in (
        ("events --type agent_turn_complete", "no matching event"),
        ("events", ""),
    ):
        capsys.readouterr()
        assert run_line(line) == 0
        assert message in capsys.readouterr().err
    assert run_line("events --type nope -o json") == 0
    assert capsys.readouterr() == ("[]\n", "")


def test_help_lists_every_verb_once(capsys: pytest.CaptureFixture[str]):
    assert run_line("help") == 0
    listed = re.findall(r"^  (\S+(?: \S+)?)  ", capsys.readouterr().out, re.MULTILINE)
    assert [name for name in listed if name not in ("help [COMMAND]", "exit")] == verbs()


def examples() -> list[str]:
    found = []
    for _, command in commands(console):
        lines = (command.epilog or "").splitlines()
        found += [line.strip() for line in lines if line.startswith("  crewlet ")]
    return found


@pytest.mark.parametrize("example", examples())
def test_the_examples_of_the_help_are_command_lines(
    example: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.chdir(tmp_path)
    for folder in ("skills", ".claude/skills/pdf", "report"):
        Path(folder).mkdir(parents=True)
    for file in ("chart.png", "leads.csv", "crm.csv"):
        Path(file).touch()
    words = shlex.split(re.split(r" {2,}| [|<] ", example)[0])[1:]
    words = [word for word in words if word != "ID"]
    command: click.Command = console
    while isinstance(command, click.Group):
        command = command.commands[words.pop(0)]
    command.make_context("x", words)


# -- every verb ---------------------------------------------------------------------------

FILES = Path(__file__).parent / "files"
OF_A_LESSON = [f"lesson {word}" for word in ("show", "accept", "reject", "undo", "rm")]

LINES = {
    "send": "send dev hello",
    "webhook test": "webhook test jira",
    "event show": "event show e1",
    "turn show": "turn show t1",
    "seat show": "seat show dev",
    "seat hold": "seat hold dev",
    "seat release": "seat release dev",
    "seat quiesce": "seat quiesce dev",
    "seat unquiesce": "seat unquiesce dev",
    "seat detach": "seat detach dev",
    "seat attach": "seat attach dev",
    "seat pause": "seat pause dev",
    "seat resume": "seat resume dev",
    "seat tell": "seat tell dev hurry",
    "seat log": "seat log dev",
    "seat move": "seat move dev n1",
    "seat delete": "seat delete dev --yes dev",
    "seat retire": "seat retire dev --yes dev",
    "run show": "run show dev r1",
    "run complete": "run complete dev r1 done",
    "run fail": "run fail dev r1",
    "run ask": "run ask dev r1 'Which branch?'",
    "run take": "run take dev r1",
    "run answer": "run answer dev r1 yes",
    "tools ls": "tools ls dev",
    "tools show": "tools show dev board__read",
    "tools call": "tools call dev board__read {}",
    "tools login": "tools login dev board",
    "tools logout": "tools logout dev board",
    "node label": "node label zone=west",
    "apply": f"apply {FILE}",
    "revision diff": "revision diff 1 1",
    "why": "why dev",
    "chat": "chat none",
    "invite": "invite dev",
    **{verb: f"{verb} none" for verb in ("approve", "refuse", "turn stop")},
    "automerge": "automerge ENG-1",
    "undo": "undo ENG-1 --yes",
    "history": "history dev none",
    "erase": "erase dev none --yes",
    "retention set-capacity": "retention set-capacity tracker 1GiB",
    "retention evict": "retention evict n2",
    "retention readmit": "retention readmit n2",
    "retention re-anchor": "retention re-anchor tracker --yes",
    **{
        f"page {word}": f"page {word} eng/a"
        for word in ("show", "search", "edit", "history", "diff", "restore", "trash")
    },
    "page new": "page new eng/a --body text",
    "page set": "page set eng/a --owner dev",
    "page move": "page move eng/a --title b",
    "page purge": "page purge eng/a --yes",
    "page import": f"page import {FILE.parents[2] / 'docs' / 'reference'} --dry-run",
    "page export": "page export wiki --dry-run",
    "work show": "work show ENG-1",
    "work diff": "work diff ENG-1",
    "answer": "answer none yes",
    "work new": "work new title",
    "work set": "work set ENG-1 --take",
    "work comment": "work comment ENG-1 text",
    "work purge": "work purge ENG-1 --yes",
    "tell": "tell dev describe",
    "top": "top --once",
    "trace off": "trace off dev",
    "inbox peek": "inbox peek dev",
    "channel show": "channel show a2a-0123456789ab",
    "ask": "ask dev hello --turn turn-0",
    **{f"task {word}": f"task {word} dev none" for word in ("show", "cancel", "retry")},
    "task reschedule": "task reschedule dev none --delay 1h",
    "task signal": "task signal dev none manager yes",
    "task progress": "task progress half --turn turn-0",
    "seat episodes": "seat episodes dev",
    "schedule run": "schedule run none",
    **{f"run {word}": f"run {word} dev r1" for word in ("logs", "stop")},
    "lesson add": "lesson add dev 'Answer in German'",
    **{verb: f"{verb} dev/none" for verb in OF_A_LESSON},
    **{f"skill {word}": f"skill {word} none" for word in ("show", "promote", "export")},
    "skill draft": "skill draft none --turn t1",
    "skill import": f"skill import {FILES / 'skills'}",
    **{
        f"artifact {word}": f"artifact {word} none"
        for word in ("show", "get", "share", "trash", "restore")
    },
    "artifact purge": "artifact purge none --yes",
    "artifact publish": f"artifact publish {FILE}",
    **{f"data {word}": f"data {word} leads" for word in ("get", "export")},
    "data put": "data put leads name=Kim",
    "data rm": "data rm leads 1",
    "data drop": "data drop leads --yes",
    "data import": f"data import leads {FILES / 'leads.csv'}",
    "iam add": "iam add kim --role viewer",
    "iam set": "iam set kim --disable",
    "iam rm": "iam rm kim",
    "token create": "token create ci",
    "token revoke": "token revoke none",
    "dlq show": "dlq show 17",
    "dlq replay": "dlq replay 17",
    "dlq drop": "dlq drop 17 --yes",
}
"""The lines of the commands that need arguments."""

ENDLESS = {"trace on": "trace on dev"}
OF_A_RUN = {"run show", "run complete", "run fail", "run ask", "run take"}
REFUSED = {
    *("chat", "invite", "answer", "approve", "refuse", "automerge", "undo", "turn stop"),
    "dashboard",
    "token revoke",
    "run answer",
    "tools show",
    "tools call",
    "tools login",
    "tools logout",
    "webhook test",
    "seat retire",
    "seat tell",
    "event show",
    "turn show",
    "dlq show",
    "dlq replay",
    "dlq drop",
    "channel show",
    "ask",
    *("task show", "task cancel", "task retry", "task reschedule", "task progress", "task signal"),
    *OF_A_RUN,
    *OF_A_LESSON,
    *("run logs", "run stop", "schedule run", "lesson add"),
    *(f"retention {verb}" for verb in ("set-capacity", "evict", "readmit", "re-anchor")),
}


DOMAIN_WORDS = ("page", "work", "iam", "skill", "artifact", "data")
OF_DOMAINS = {verb for verb in verbs() if verb.split()[0] in DOMAIN_WORDS}
"""They need a company that uses their state log, and have test files of their own."""


@pytest.mark.real
@pytest.mark.parametrize("verb", [verb for verb in verbs() if verb not in {*ENDLESS, *OF_DOMAINS}])
def test_the_json_of_every_verb_decodes(
    verb: str, here: Running, capsysbinary: pytest.CaptureFixture[bytes]
):
    line = LINES.get(verb, verb)
    code = run_line(f"{line} -o json")
    assert code == (3 if verb in REFUSED else 0)
    printed = capsysbinary.readouterr()
    if verb not in REFUSED:
        assert json.loads(printed.out) is not None
        assert printed.err == b"" or verb == "tools ls"  # it warns that dev has no tools
    if verb == "drain":
        return
    run_line(f"{line} -o jsonl")
    for row in capsysbinary.readouterr().out.splitlines():
        assert isinstance(json.loads(row), dict)
    run_line(line)
    assert b"\x1b" not in capsysbinary.readouterr().out


@pytest.mark.parametrize("verb", verbs())
def test_without_a_node_every_verb_exits_with_3_and_a_remedy(
    verb: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
):
    monkeypatch.setenv("CREWLET_DATA", str(tmp_path))
    assert run_line(f"{LINES.get(verb, ENDLESS.get(verb, verb))} -o json") == 3
    printed = capsys.readouterr()
    assert printed.out == ""
    assert f"start one with `crewlet up --data {tmp_path}`" in printed.err


BAD = ["a b c d e f", "--nope", "-o xml", "--on '*' x"]


@pytest.mark.real
@pytest.mark.parametrize("verb", verbs())
def test_bad_arguments_give_an_exit_code_and_a_message(
    verb: str, here: Running, capsys: pytest.CaptureFixture[str]
):
    """They cause no traceback and have no effect."""
    for bad in BAD:
        code = run_line(f"{verb} {bad}")
        printed = capsys.readouterr()
        assert code in (2, 3), (verb, bad, printed)
        assert printed.err or code == 3
        assert "Traceback" not in printed.err
    assert not here.node.stopping.is_set()


@pytest.mark.real
@pytest.mark.parametrize("line", ["seat move dev", "seat move dev ''", "node drain ''"])
def test_a_missing_or_empty_node_id_is_a_usage_error(
    line: str, here: Running, capsys: pytest.CaptureFixture[str]
):
    """`node drain "$NODE"` with an unset variable must not drain the local node."""
    assert run_line(line) == 2
    printed = capsys.readouterr()
    assert "Usage: crewlet" in printed.err and "NODE" in printed.err
    assert not here.node.edge.draining


@pytest.mark.real
def test_deleting_asks_for_the_handle_again(operated: Running, shell: Shell):
    run = shell.run("seat", "delete", "dev", stdin=b"dev\n")
    assert (run.returncode, run.stdout) == (3, b"")
    assert b"add --yes dev" in run.stderr
    assert shell.run("seat", "delete", "dev", "--yes", "ops").returncode == 2
    run = shell.run("seat", "delete", "dev", "--yes", "dev", "-o", "jsonl")
    assert json.loads(run.stdout)["changed"] is True


@pytest.mark.real
def test_changes_are_recorded_with_the_user_of_the_socket(operated: Running, shell: Shell):
    shell.run("shell", "-c", "seat hold dev 'a secret reason'", "-c", "send dev 'a secret text'")
    run = shell.run("events", "--type", "operator_acted", "-o", "jsonl")
    rows = [json.loads(row) for row in run.stdout.splitlines()]
    assert [(row["verb"], row["target"]) for row in rows] == [("seat.hold", "dev"), ("send", "dev")]
    assert {row["uid"] for row in rows} == {os.getuid()}
    assert b"secret" not in run.stdout


# -- a drain that is waited for -----------------------------------------------------------


@pytest.mark.real
@pytest.mark.field("C11")
def test_drain_wait_skips_the_callers_own_turn(operated: Running, shell: Shell):
    """A command handler identifies its turn by CREWLET_TURN_ID."""
    operated.go.clear()
    assert shell.run("send", "dev", "hello").returncode == 0
    rows: list[dict[str, str]] = []
    while not rows:
        rows = json.loads(shell.run("ps", "-o", "json").stdout)
    environment = shell.environment(CREWLET_TURN_ID=rows[0]["turn_id"])
    run = shell.run("node", "drain", "--wait", "-o", "jsonl", env=environment)
    assert (run.returncode, json.loads(run.stdout)["state"]) == (0, "draining")
    assert len(json.loads(shell.run("ps", "-o", "json").stdout)) == 1
    operated.loop.call_soon_threadsafe(operated.loop.call_later, 0.5, operated.go.set)
    assert shell.run("node", "drain", "--wait").returncode == 0
    assert json.loads(shell.run("ps", "-o", "json").stdout) == []


# -- the guide ----------------------------------------------------------------------------


@pytest.mark.real
def test_the_lines_of_the_guide_run(here: Running, capsys: pytest.CaptureFixture[str]):
    lines = re.findall(r"^    crewlet> (.+)$", GUIDE.read_text(), re.MULTILINE)
    assert len(lines) > 20
    for line in lines:
        assert run_line(line) == 0, (line, capsys.readouterr().err)


def test_the_guide_has_every_reason_of_why():
    import crewlet.node.verbs.seats.why_rules as module

    codes = set(re.findall(r'Reason\(\s*"(\w+)"', Path(module.__file__).read_text()))
    codes |= {health.STORAGE_FULL, health.SERVER_DOWN, *module._REQUEST_CODES.values()}
    codes.add("landing")  # from `Parts.reasons`
    codes |= set(re.findall(r'found\["(\w+)"\] = ', inspect.getsource(Pace.waits)))
    text = (GUIDE.parents[1] / "reference/troubleshooting.md").read_text()
    rows = text[text.index("| code | meaning |") :].partition("\n\n")[0]
    table = "".join(re.findall(r"^\| (`.*?) \|", rows, re.MULTILINE))
    assert codes == set(re.findall(r"`(\w+)`", table))
