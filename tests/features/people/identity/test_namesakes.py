"""A system user or a person who is named like an agent is not taken for that agent."""

import asyncio
import os
from types import SimpleNamespace

import pytest

from actors.admin import Caller
from crewlet.company import parse_company
from crewlet.features.approvals.answers import _may_answer
from crewlet.features.work.tracker.writes.commands import (
    ADD_COMMENT,
    CREATE,
    AddComment,
    CreateItem,
)
from crewlet.framework.domains.calls import author_of
from tests.features.supervision.board.team import COMPANY, in_team
from tests.features.work.wakes.scene import in_scene

pytestmark = pytest.mark.certifies(2047)

ROUTE = "routes: [{event: tracker/item.created, to: ops, where: {sender: 'operator:dev'}}]\n"
SYSTEM_USER = Caller(user="dev", uid=1000, pid=1)
PERSON = Caller(user="dev", uid=-1, pid=0, person="dev", role="admin")
TOKEN = Caller(user="dev", uid=-1, pid=0, role="operator")


@pytest.mark.parametrize(
    ("caller", "more", "turns"),
    [(SYSTEM_USER, "", 2), (PERSON, "iam: true", 2), (TOKEN, "", 0)],
    ids=["system user", "person", "the agent's token"],
)
def test_a_namesake_wakes_the_agent_and_matches_its_route(caller, more, turns):
    async def test(team):
        by = author_of(team.company, caller)
        logs = team.first.node.state_logs
        await logs.write(CREATE, CreateItem(title="A", project="ENG", assignee="dev"), by=by)
        await asyncio.sleep(10)
        assert team.asked("ops")
        first = len(team.asked("dev"))
        await logs.write(ADD_COMMENT, AddComment(key="ENG-1", text="In blue"), by=by)
        await asyncio.sleep(10)
        assert bool(first) + (len(team.asked("dev")) > first) == turns

    in_team(test, company=COMPANY + ROUTE + more)


@pytest.mark.parametrize(
    ("caller", "name"),
    [
        (Caller(user="dev", uid=1000, pid=os.getpid()), "dev"),
        (Caller(user="dev", uid=1000, pid=0), "dev"),
        (TOKEN, "dev"),
        (Caller(user="dev", uid=1000, pid=os.getppid()), "user:dev"),
        (PERSON, "user:dev"),
    ],
    ids=["the handler", "unknown process", "token", "another process", "person"],
)
def test_only_its_own_process_writes_as_a_seat_with_code(caller, name):
    company = parse_company("name: A\nroles: [{name: Dev, handler: {command: [cat]}}]")
    assert author_of(company, caller).name == name


def test_a_system_user_wakes_the_python_seat_of_that_name():
    async def test(scene):
        by = author_of(scene.company, Caller(user="dev", uid=1000, pid=os.getppid()))
        new = CreateItem(title="A", project="ENG", assignee="dev")
        await scene.first.node.state_logs.write(CREATE, new, by=by)
        await asyncio.sleep(10)
        assert scene.woken() == [("dev", "assigned")]

    in_scene(test)


@pytest.mark.parametrize(("namesake_of", "counts"), [("dev", False), ("ops", True), ("", True)])
def test_a_namesakes_yes_approves_no_call_because_a_tool_may_merge(namesake_of, counts):
    request = SimpleNamespace(kind="approval", tool="github__merge_pull_request")
    run = SimpleNamespace(request=request, handle="dev", of=("kim",), run_id="r")
    act = SimpleNamespace(person="kim", operator="", namesake_of=namesake_of)
    assert _may_answer(run, act, SimpleNamespace(answer="yes", run_id="")) == counts
