"""Asks a person to merge a commit, and finds the answer that wakes a later turn."""

from __future__ import annotations

from contextlib import suppress

import msgspec
from msgspec import Struct

from crewlet.agents.models.reply import Call
from crewlet.agents.session import agent_session
from crewlet.events.ids import new_id
from crewlet.features.feature import Host
from crewlet.turns.context import fence_of
from crewlet.turns.contract.turn import Turn
from crewlet.turns.runs.active import NoRun
from crewlet.turns.runs.events import ENDS
from crewlet.turns.runs.publication import MERGE, Publication, publication_of
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import IllegalInput, Run, RunNotice, Withdrawn


class Answer(Struct, frozen=True):
    asked: Publication
    verdict: Verdict

    @property
    def is_yes(self) -> bool:
        return self.verdict.answer == "yes"

    @property
    def sends_back(self) -> bool:
        return not self.is_yes and bool(self.verdict.text)

    @property
    def text(self) -> str:
        """The answer of a turn that needs no handler."""
        if self.is_yes:
            return f"Approved by {self.verdict.by}."
        why = f"{self.verdict.by} said no" if self.verdict.by else "no person answered in time"
        return f"Not merged: {why}. The work stays on {self.asked.branch}."


class MergeRequests:
    """Those of one turn's seat. Methods raise StoreUnavailable and Fenced."""

    def __init__(self, host: Host, turn: Turn) -> None:
        self._host = host
        self._turn = turn
        self._handle = turn.seat.handle

    async def answer(self) -> Answer | None:
        """Return the last answer among the turn's events."""
        for event in (one for one in reversed(self._turn.events) if one.type in ENDS):
            run = await self._host.runs.find(self._handle, str(event.metadata.get("run_id")))
            if run and run.request and run.request.verdict and (asked := _merge_of(run)):
                return Answer(asked, run.request.verdict)
        return None

    def waiting(self, branch: str) -> list[tuple[Run, Publication]]:
        found = ((run, _merge_of(run)) for run in self._host.runs.of(self._handle) if not run.over)
        return [(run, asked) for run, asked in found if asked and asked.branch == branch]

    async def withdraw(self, branch: str, *, but: str = "") -> None:
        """End the requests for the branch, except one for the commit `but`."""
        for run, asked in self.waiting(branch):
            if asked.commit != but:
                notice = RunNotice(new_id(), self._host.clock.now(), "its branch was judged anew")
                with suppress(NoRun, IllegalInput):  # a person has just answered
                    await self._host.runs.apply(run, Withdrawn(notice))

    async def ask(self, asked: Publication) -> None:
        """The turn goes on to its end. The answer starts another one in the same conversation."""
        if any(other.items == asked.items for _, other in self.waiting(asked.branch)):
            return
        await self.withdraw(asked.branch)
        turn = self._turn
        await (await agent_session(turn)).expect(turn.turn_id)
        call = Call(turn.turn_id, MERGE, msgspec.json.encode(asked).decode())
        assert self._host.earlier.approver is not None
        await self._host.earlier.approver.decide(turn, call, fence=fence_of(turn))


def _merge_of(run: Run) -> Publication | None:
    if run.request is None or run.request.tool != MERGE:
        return None
    return publication_of(MERGE, run.request.arguments)
