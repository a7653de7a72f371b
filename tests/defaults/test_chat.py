"""`crewlet chat` in a real terminal, and `send --wait`, while an agent waits for a person."""

import re
import shlex
import subprocess
from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.cli.conftest import COMMAND
from tests.cli.test_prompt import CTRL_D, Terminal
from tests.defaults.acme import AcmeProcess
from tests.defaults.chats import QUESTION, asked_by, repeating
from tests.features.landing.checks.shop import PUSH, call, run, unclaimed

pytestmark = [pytest.mark.real, needs_bwrap, pytest.mark.certifies(1980)]

by_both = pytest.mark.parametrize("seat", ["lead", "dev"])


class Chat(Terminal):
    def until(self, text):
        return super().until(text, 90)

    def say(self, text, prompt="> "):
        self.until(prompt)
        self.type(f"{text}\n")


@pytest.fixture
def acme(folder, vendor):
    """In a process of its own, because a node takes its child processes for those of turns."""
    with AcmeProcess(folder, vendor) as acme:
        yield acme


@pytest.fixture
def open_chat():
    def open_(acme, seat="lead"):
        shell = SimpleNamespace(folder=acme.folder, environment=lambda **_: acme._environment)
        return opened.enter_context(closing(Chat(shell, "chat", seat, "--conversation", "c")))

    with ExitStack() as opened:
        yield open_


def paste(acme, text):
    """Run the first command that the text advises."""
    acme.text(*shlex.split(re.search("run `crewlet (.*?)`", text)[1].replace("TEXT", "cyan")))


@by_both
@pytest.mark.certifies(1981, 1982)
def test_the_next_line_answers_and_one_typed_ahead_stays_a_message(acme, open_chat, seat):
    chat = open_chat(acme)
    chat.say(f"{asked_by(acme, seat)}\nOr mauve?")
    chat.until(f"{seat} asks: Which colour?")
    chat.say("cyan", f"your answer to {seat}> ")
    chat.until("It is cyan.")
    chat.until("It is mauve.")
    assert acme.call("todo") == []
    assert chat.leave() == 0


@by_both
@pytest.mark.long
@pytest.mark.certifies(1981)
def test_a_chat_that_is_reopened_after_a_restart_goes_on(folder, vendor, open_chat, seat):
    with AcmeProcess(folder, vendor) as acme:
        chat = open_chat(acme)
        chat.say(asked_by(acme, seat))
        chat.until("your answer to")
        chat.type(CTRL_D)
        assert chat.process.wait(60) == 0
        acme.stop()
        acme.start()
        chat = open_chat(acme)
        chat.until(f"{seat} asks: Which colour?")
        chat.say("cyan")
        assert "lead began to wait;" not in chat.until("It is cyan.")


@pytest.mark.certifies(1981)
def test_a_question_that_comes_again_is_shown_again(acme, open_chat):
    chat = open_chat(acme)
    chat.say(repeating(acme, QUESTION, QUESTION))
    paste(acme, chat.until("your answer to lead> "))
    chat.until("lead asks: Which colour?")
    chat.say("mauve")
    chat.until("It is mauve.")


@pytest.mark.certifies(1982)
def test_no_line_approves_a_merge(acme, open_chat):
    chat = open_chat(acme, "dev")
    chat.say(acme.task(*unclaimed("touch new"), "Please use the command."))
    chat.until("dev asks for approval to merge")
    chat.say("approve")
    chat.until("Please use the command.")
    assert [row["kind"] for row in acme.call("todo")] == ["approval"]
    assert not acme.has("app", "new")


@pytest.mark.certifies(1982)
def test_no_line_approves_a_call_and_its_command_does(folder, vendor, open_chat):
    acme = AcmeProcess(folder, vendor)
    file = folder / "company.yaml"
    file.write_text(file.read_text().replace("\n  base:", "\n  approve: [push]\n  base:"))
    with acme:
        chat = open_chat(acme, "dev")
        chat.say(acme.task(run("touch new"), PUSH, "First answer.", "Second answer."))
        chat.until("dev asks for approval to push")
        assert "from another terminal" in chat.until("> ")
        (request,) = acme.call("todo")
        chat.type("yes\n")
        chat.until("sent as a message")
        advice = chat.until("> ")
        assert [row["id"] for row in acme.call("todo")] == [request["id"]]
        paste(acme, advice)
        chat.until("pushed")
        assert chat.leave() == 0


@pytest.mark.certifies(1982)
@pytest.mark.parametrize("command", ["send", "chat"])
def test_without_a_terminal_the_request_goes_to_standard_error(acme, command):
    task = asked_by(acme, "dev")
    words = ["send", "lead", task, "--wait"] if command == "send" else ["chat", "lead"]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([*COMMAND, *words], env=acme._environment, text=True, **pipes) as process:
        try:
            print(task, file=process.stdin, flush=True)
            assert "dev asks: Which colour?\n" in process.stderr
            print("mauve", file=process.stdin, flush=True)
            paste(acme, next(process.stderr))
            out, _ = process.communicate(timeout=90)
        finally:
            process.kill()
    assert out == "It is cyan.\n" + "It is mauve.\n" * (command == "chat")
    assert process.returncode == 0


@pytest.mark.certifies(1983, 1986)
def test_dev_answers_the_leads_chat_during_its_first_item(acme):
    waiting = run("touch waits; until [ -e go ]; do sleep 0.1; done; rm waits go")
    claim = call("work_update", key="ENG-1", state="done")
    keys = [acme.file("dev", waiting, claim, "Found it."), acme.file("dev"), acme.file("dev")]
    (mark,) = acme.wait(lambda: list(acme.data.glob("workspaces/seats/dev/**/waits")))
    assert acme.text("chat", "lead", typed=asked_by(acme, "dev", "cyan")) == "It is cyan.\n"
    assert not any(acme.events(key, "agent_turn_completed") for key in keys)
    mark.with_name("go").touch()
    acme.reaches("ENG-1", "review")
    assert "a person must accept it" in acme.requests["ENG-1"][-1]
