"""A command that waits shows each request to a person once, with what it asks and how to answer."""

import json
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from crewlet.cli.common import open_requests
from crewlet.cli.common.exits import Failed
from crewlet.cli.common.open_requests import MAX_PRINTED_CHARS, OpenRequests, lines_of
from crewlet.features.delegation.a2a import awaited
from crewlet.turns.runs.state_machine import RunState
from tests.guards.virtual import virtual

DATA = Path("elsewhere")
QUESTION = {"kind": "question", "handle": "dev", "id": "r1", "since": "09:00", "text": "Which?"}


@pytest.mark.parametrize(
    ("tool", "arguments", "action"),
    [
        ("refund", '{"order": 7}', 'call refund {"order": 7}'),
        (
            "item.raise_budget",
            '{"item": "ENG-1", "from_usd": 2, "to_usd": 4}',
            "raise the budget of ENG-1 from 2 to 4 USD",
        ),
    ],
)
def test_an_approval_shows_what_a_yes_would_do(tool, arguments, action):
    row = QUESTION | {"kind": "approval", "tool": tool, "arguments": arguments}
    what, how = lines_of(row, DATA)
    assert what == f"dev asks for approval to {action}"
    assert all(f"`crewlet {verb} --data elsewhere r1`" in how for verb in ("approve", "refuse"))


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_question_is_whole_or_said_to_be_cut(is_cut):
    text = "x" * (MAX_PRINTED_CHARS - len("asks: ") + is_cut)
    shown = "\n".join(lines_of(QUESTION | {"text": text}, DATA))
    assert (text not in shown, "this is cut" in shown) == (is_cut, is_cut)
    assert shown.endswith("`crewlet answer --data elsewhere r1 TEXT`")


def test_a_question_is_shown_again_only_if_it_is_asked_again(monkeypatch, capsys):
    first, again = [json.dumps(QUESTION)], [json.dumps(QUESTION | {"since": "09:05"})]
    answers = [[], first, Failed("the node is down"), first, again]
    monkeypatch.setattr(open_requests, "ask", Mock(side_effect=answers))
    requests = OpenRequests(DATA, handle="dev")
    for times in (0, 1, 0, 0, 1):
        requests.read()
        requests.show()
        assert capsys.readouterr().err.count("dev asks: Which?") == times


@pytest.mark.parametrize(
    ("approval", "waits"),
    [(None, True), (Mock(wakes=True, arguments="{}"), True), (Mock(wakes=False), False)],
)
@virtual
async def test_a_task_waits_only_for_a_request_that_resumes_its_turn(monkeypatch, approval, waits):
    monkeypatch.setattr(awaited.InquiryStore, "of", AsyncMock(return_value=[]))
    monkeypatch.setattr(awaited, "as_shown", lambda run, disabled: run)
    run = Mock(state=RunState.ASKING, handle="dev", request=approval, origin=Mock(triggers=["m1"]))
    host = Mock(runs=Mock(all=AsyncMock(return_value=[run])))
    rows = await awaited.awaited_requests(host, "dev", "", "m1")
    assert [(row.id, row.tasks) for row in rows] == [(run.run_id, ("m1",))] * waits
