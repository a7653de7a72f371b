"""People's acts, mixed with turns, hand-offs and crashes, against a model of who may write."""

import asyncio
from contextlib import suppress
from itertools import count

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule, run_state_machine_as_test

from actors.admin import Refused
from crewlet.agents.models.scripted import Step
from crewlet.errors import NodeRefused
from crewlet.features.work.tracker import arguments, operations
from crewlet.framework.domains.parts import LogAccess
from tests.features.supervision.board.team import COMPANY, in_team
from tests.features.work.wakes.scene import ADA

pytestmark = pytest.mark.slow

KEYS = ("ENG-1", "ENG-2")
SEATS = ("dev", "ops")
WIDE = COMPANY.replace("{name: Dev}", "{name: Dev, max_concurrent: 3}")

keys = st.sampled_from(KEYS)
seats = st.sampled_from(SEATS)
nodes = st.sampled_from([0, 1])
pauses = st.sampled_from([0.013, 0.31, 1.93, 4.7])


def works(team, request):
    """An agent that ignores what it is told: it answers only every tenth request."""
    number = sum(_whose(one) == _whose(request) for one in team.model.requests)
    return Step("write", {"n": number}) if number % 10 else "Done."


def _whose(request):
    return request.seat, "ENG-1" in request.messages[1]["content"]


class Play:
    """Plays steps on two nodes. `worker` has the one seat that may write for each item, or ''."""

    def __init__(self, team) -> None:
        self.team = team
        self.assignee = dict.fromkeys(KEYS, "dev")
        self.worker = dict(self.assignee)
        self.state = dict.fromkeys(KEYS, "todo")
        self.names = (f"n{number}" for number in count(3))

    def check(self) -> None:
        assert [one for one in self.team.written if one[0] != self.worker[one[1]]] == []
        self.team.written.clear()

    async def change(self, key, index, **fields) -> None:
        node = self.team.nodes[index].node
        access = LogAccess(service=node.state_logs, company=node.company, by=ADA)
        written = await operations.update(access, arguments.Update(key=key, **fields))
        self.check()
        if written.outcome == "unchanged":
            return
        assert written.outcome == "applied"
        before = (self.state[key], self.assignee[key])
        self.state[key] = fields.get("state", self.state[key])
        self.assignee[key] = fields.get("assignee", self.assignee[key])
        if self.state[key] == "todo" or "comment" in fields:  # a comment is a new request
            self.worker[key] = self.assignee[key]
        elif before != (self.state[key], self.assignee[key]):
            self.worker[key] = ""

    async def stop(self, key, index) -> None:
        for turn in self.team.running():
            if turn.conversation == f"tracker:{key}" and not turn.stopped_by:
                node = self.team.nodes[index]
                await node.ask("turn.stop", handle=turn.seat, turn_id=turn.turn_id)
                self.check()
                if turn.seat == self.worker[key]:
                    self.worker[key] = ""

    async def move(self, seat, index) -> None:
        with suppress(NodeRefused, Refused):  # its owner may have crashed
            await self.team.first.ask(
                "seat.move", handle=seat, node=self.team.nodes[index].node.node_id
            )

    async def crash(self, index) -> None:
        await self.team.crash(next(self.names), index)

    async def run(self, steps) -> None:
        await self.team.start("n2")
        for _ in KEYS:
            await self.team.new(assignee="dev", wait_s=0.7)
        for step, args, fields, pause_s in steps:
            await step(self, *args, **fields)
            await asyncio.sleep(pause_s)
        await asyncio.sleep(60)
        for key in KEYS:  # no history may leave an item that cannot be started again
            await self.change(key, 0, state="todo", comment="Go on.")
        await asyncio.sleep(120)
        self.check()
        for key in KEYS:
            assert (await self.team.said(key))[-1] == (self.assignee[key], "Done.")


class Board(RuleBasedStateMachine):
    """The rules collect the steps, which then run in one event loop with virtual time."""

    def __init__(self) -> None:
        super().__init__()
        self.steps = []

    @rule(key=keys, node=nodes, state=st.sampled_from(["dropped", "done", "todo"]), pause_s=pauses)
    def close_or_reopen(self, key, node, state, pause_s):
        self.steps.append((Play.change, (key, node), {"state": state}, pause_s))

    @rule(key=keys, node=nodes, seat=seats, pause_s=pauses)
    def reassign(self, key, node, seat, pause_s):
        self.steps.append((Play.change, (key, node), {"assignee": seat}, pause_s))

    @rule(key=keys, node=nodes, pause_s=pauses)
    def comment(self, key, node, pause_s):
        self.steps.append((Play.change, (key, node), {"comment": "How is it going?"}, pause_s))

    @rule(key=keys, node=nodes, priority=st.sampled_from(["urgent", "low"]), pause_s=pauses)
    def prioritise(self, key, node, priority, pause_s):
        self.steps.append((Play.change, (key, node), {"priority": priority}, pause_s))

    @rule(key=keys, node=nodes, pause_s=pauses)
    def stop(self, key, node, pause_s):
        self.steps.append((Play.stop, (key, node), {}, pause_s))

    @rule(seat=seats, node=nodes, pause_s=pauses)
    def hand_off(self, seat, node, pause_s):
        self.steps.append((Play.move, (seat, node), {}, pause_s))

    @rule(node=nodes, pause_s=st.sampled_from([0.31, 25.1]))
    def crash(self, node, pause_s):
        if sum(step is Play.crash for step, *_ in self.steps) < 2:
            self.steps.append((Play.crash, (node,), {}, pause_s))

    def teardown(self) -> None:
        in_team(lambda team: Play(team).run(self.steps), works, company=WIDE)


@pytest.mark.certifies(860, 862)
@pytest.mark.parametrize("examples", [4, pytest.param(60, marks=pytest.mark.long)])
def test_a_seat_that_has_lost_an_item_begins_no_write_for_it(examples) -> None:
    # A shrink would start hundreds of fleets.
    limits = settings(
        max_examples=examples, stateful_step_count=14, deadline=None, phases=["generate"]
    )
    run_state_machine_as_test(Board, settings=limits)
