"""The demo's story, on a node in this process and under a real `crewlet up`."""

import asyncio
import os
import re
import shlex
import signal
import subprocess
import sys

import pytest

from crewlet.broker.memory import MemoryBroker
from crewlet.company import ApiSettings, NodeSettings, load_company
from crewlet.demo import agent, coding, relay
from crewlet.demo.board import Board, Refused
from crewlet.demo.board_server import call
from crewlet.node import Node
from crewlet.node.console import foreground
from crewlet.node.console.printer import Console, Progress
from tests.doubles import strictly
from tests.end_to_end.harness import until
from tests.node.operated import Operated

UNTIL_THE_APPROVAL = [
    ("visitor", "open_issue"),
    ("octo-triage", "add_label"),
    ("octo-triage", "add_comment"),
    ("octo-triage", "assign"),
    ("octo-dev", "open_pull_request"),
    ("octo-qa", "review"),
    ("octo-dev", "push"),
    ("octo-qa", "review"),
]
STORY = [*UNTIL_THE_APPROVAL, ("octo-qa", "merge"), ("octo-triage", "add_comment")]
THE_END = "#12 is closed, and its author knows"


def actions(data):
    return [(one["by"], one["action"]) for one in Board(data / relay.BOARD).actions()]


def company(data):
    return load_company(relay.COMPANY, env={foreground.SECRET: "s", **relay.variables(data)})


def test_the_demo_has_the_seats_and_routes_of_the_example(tmp_path):
    plain, demo = load_company(foreground.DEMO, env={foreground.SECRET: "s"}), company(tmp_path)
    assert [(s.agent_id, s.contact) for s in demo.seats] == [
        (s.agent_id, s.contact) for s in plain.seats
    ]
    assert [(r.event, r.to) for r in demo.routes] == [(r.event, r.to) for r in plain.routes]


@pytest.mark.real
def test_the_story_waits_for_a_person_and_goes_on_after_a_no(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(agent, "ROUND_S", 0)
    monkeypatch.setattr(agent.TRANSPORT, "handler", strictly(agent.TRANSPORT.handler).handler)
    lines = []

    async def printed(pattern):
        """Wait for a line, and drop it so that it is found only once."""
        async with asyncio.timeout(60):
            while True:
                lines.extend(capsys.readouterr().out.splitlines())
                for line in lines:
                    if found := re.search(pattern, line):
                        lines.remove(line)
                        return found
                await asyncio.sleep(0.01)

    async def play(node):
        ask = Operated(node).ask
        await printed("triage +asks +writer: Do our docs")
        await printed("#13 stays open")
        assert await ask("todo") == []
        await ask("send", handle="qa", text="merge")
        await printed(r"qa +waits +for boss to approve: board__merge .* tokens, 0\.\d+ USD\)")
        run_id = (await printed(r"crewlet approve (\S+) --data"))[1]
        await ask("send", handle="dev", text="Read the README")
        await printed('dev .* no rule for "Read the README". #12 is open; #13 waits for a person')
        await ask("run.answer", handle="qa", run_id=run_id, text="no")
        await printed("#13 stays open")
        assert actions(tmp_path) == UNTIL_THE_APPROVAL
        await ask("send", handle="qa", text="merge")
        run_id = (await printed(r"crewlet approve (\S+)"))[1]
        await ask("run.answer", handle="qa", run_id=run_id, text="yes")
        await printed(THE_END)
        await printed(r"writer +done +ENG-1 .* \[done\] I finished ENG-1")
        args = {"title": "Add a dark mode", "assignee": "dev"}
        await ask("state.write", verb="work.new", args=args)
        await printed(r"dev +done +ENG-2 Add a dark mode \[done\] I finished ENG-2")
        (item,) = await ask("state.read", verb="work.show", args={"key": "ENG-2"})
        assert [one["new"] for one in item["history"]][-2:] == ["doing", "done"]
        assert [one["by"] for one in item["comments"]] == ["dev"]
        (page,) = await ask("state.read", verb="page.show", args={"page": "eng/Supported screens"})
        assert "320 px" in page["body"]
        await printed("#13 is merged")
        assert not [line for line in lines if "#13 is merged" in line]

    async def main():
        settings, broker = NodeSettings(api=ApiSettings(port=0)), MemoryBroker().client("one")
        node = Node(company(tmp_path), settings=settings, broker=broker, data=tmp_path)
        await node.start()
        node.queue.add_listener(Progress(Console(quiet=False), node, tmp_path).event)
        github = relay.Relay(tmp_path, node.url, b"s", lambda login, sentence: None)
        assert github.open_issue() and not github.open_issue()
        relaying = asyncio.create_task(github.run())
        try:
            await play(node)
        finally:
            relaying.cancel()
            await node.stop()

    asyncio.run(main())
    assert actions(tmp_path) == STORY
    assert "display: none" not in Board(tmp_path / relay.BOARD).files()["signup.css"]


def test_the_board_refuses_a_wrong_call_and_drops_half_a_line(tmp_path):
    board = Board(tmp_path / "board")
    board.add("open_issue", "ann", title="t", body="b")
    call(board, "dev", "open_pull_request", {"title": "t", "closes": 12, "files": {}})
    before = board.path.read_bytes()
    for tool, arguments, why in [
        ("merge", {"number": 13}, "no approving review"),
        ("merge", {"number": 12}, "no pull #12"),
        ("merge", {"number": "13"}, r"takes number \(integer\)"),
        ("get_file", {"path": "x"}, "no such file"),
        ("open_issue", {}, "no tool"),
    ]:
        with pytest.raises(Refused, match=why):
            call(board, "qa", tool, arguments)
    assert board.path.read_bytes() == before
    board.path.write_bytes(before + b'{"action": "add_')
    call(board, "qa", "add_comment", {"number": 12, "text": "Hello"})
    assert len(board.actions()) == 3


def test_the_board_takes_no_unknown_action_for_a_merge(tmp_path):
    board = Board(tmp_path / "board")
    board.add("open_issue", "ann", title="t", body="b")
    board.add("open_pull_request", "dev", title="t", closes=12, files={})
    board.add("review", "qa", number=13, approve=True, text="Fine")
    with pytest.raises(Refused, match="no action 'close'"):
        board.add("close", "qa", number=13)
    assert [item["state"] for item in board.items()] == ["open", "open"]


@pytest.mark.long
@pytest.mark.parametrize("stop", [signal.SIGINT, signal.SIGKILL], ids=["ctrl-c", "kill"])
def test_up_continues_after_each_stop_and_repeats_nothing(tmp_path, stop):
    data, output = tmp_path / ".crewlet", tmp_path / "output"
    started = []

    def up(text):
        command = [sys.executable, "-m", "crewlet", "up", "--port", "0"]
        with output.open("w") as file:
            process = subprocess.Popen(command, cwd=tmp_path, stdout=file, start_new_session=True)
        started.append(process)
        until(lambda: text in output.read_text(), 90, why=text)
        return process

    try:
        for text in ("opened issue", "commented on #12", "requested changes", coding.INVITATION[0]):
            process = up(text)
            os.killpg(process.pid, stop)
            assert process.wait(60) == (0 if stop == signal.SIGINT else -stop)
        assert actions(data) == UNTIL_THE_APPROVAL
        up(coding.INVITATION[0])
        send = [sys.executable, "-m", "crewlet", "send", "qa", "merge"]
        subprocess.run(send, cwd=tmp_path, check=True)
        request = r"board__merge.*\n.*\n(.* approve approval-.*\n)"
        line = until(lambda: re.search(request, output.read_text()))[1]
        subprocess.run(shlex.split(line), cwd=tmp_path, check=True)
        until(lambda: THE_END in output.read_text(), 90)
    finally:
        for process in started:
            process.terminate()
            process.wait(60)
    assert actions(data) == STORY
