"""The real `Merger` and the real rules, with stand-ins for git, the check and the tracker."""

import asyncio
from collections import defaultdict
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import AsyncMock

from msgspec.structs import replace

from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import GitFailed
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.git.own_work import OwnWork
from crewlet.features.landing.checks.git.runner import Tips
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.rules import step
from crewlet.features.landing.checks.merging import merger
from crewlet.features.landing.checks.merging.base_lock import BaseLock
from tests.features.landing.checks.exploration import work
from tests.guards.merging.rows import PASS, at
from tests.guards.virtual import now

SPEC = WorkspaceSpec(repo="app", check="make test", merge="auto")
CHECK_S = 10
EXACT = SimpleNamespace(read_items=AsyncMock())


class World:
    """The base is at `m` and the branch at `a`. Their merge is the commit `m+a`.

    `steps` lists what the merger did. Each takes the next change or error of `during[step]`."""

    url, clone = "app", SimpleNamespace(path=None)
    seat = SimpleNamespace(name="Dev", email="dev@example.com")
    spec, base, head, found = SPEC, "m", "a", PASS
    lost = moves = goals = missing = ()
    hold, doubt, is_paused, notice, replayed = None, "", False, "", ""
    consent = Consent()
    store = SimpleNamespace(undone=AsyncMock(return_value=[]))

    def __init__(self, monkeypatch, landing, *, in_turn=False, **facts):
        self.landing, self.steps, self.reports, self.during, self.own = landing, [], [], {}, {}
        self.bases = defaultdict(BaseLock)
        vars(self).update(facts)
        self._lock = asyncio.Lock()
        self.host = SimpleNamespace(
            clock=SimpleNamespace(now=lambda: at(now())),
            workspaces=lambda: None,
            company=lambda: SimpleNamespace(workspaces={}),
            is_paused=self._reader("is_paused"),
            state_logs=None,
        )
        for name in (
            "CheckRunner",
            "Judge",
            "HoldFinder",
            "consent_from",
            "replay_if_needed",
            "land",
            "git",
            "moves_of",
            "work_on",
            "read_item",
        ):
            monkeypatch.setattr(merger, name, getattr(self, f"_{name.lower()}"))
        monkeypatch.setattr(merger, "changes_between", AsyncMock(return_value=()))
        self.merger = merger.Merger(
            self, self, landing, in_turn=in_turn, report=self.reports.append, confirm=self._confirm
        )

    async def attempt(self):
        self.verdict = await self.merger.attempt(
            await self.merger.fetch("main"), self.landing.check
        )
        return self

    @property
    def checks(self):
        return self.steps.count("check")

    def _did(self, name):
        self.steps.append(name)
        change = self.during[name].pop(0) if self.during.get(name) else {}
        if isinstance(change, Exception):
            raise change
        vars(self).update(change)

    async def _confirm(self):
        self._did("confirm")

    # -- the controller ----------------------------------------------------------------

    @property
    def landings(self):
        return {self.landing.id: self.landing}

    async def apply(self, landing, given):
        async with self.locked(landing) as apply:
            return await apply(given)

    @asynccontextmanager
    async def locked(self, landing):
        async def apply(given):
            self.landing = step(self.landing, given)
            return self.landing

        async with self._lock:
            yield apply

    async def check_fence(self):
        self._did("fence")

    # -- the tracker -------------------------------------------------------------------

    def _reader(self, fact):
        async def read(_):
            return getattr(self, fact)

        return read

    def _holdfinder(self, host, seat, *, exact):
        assert exact, "a stale read may miss a person's last word"

        facts = {
            "lost_items": "lost",
            "why_needs_person": "doubt",
            "first_hold": "hold",
            "finished_goals": "goals",
        }
        readers = {name: self._reader(fact) for name, fact in facts.items()}
        return SimpleNamespace(reads=EXACT, **readers)

    async def _consent_from(self, reads, landing):
        assert reads is EXACT, "a stale read may miss a person's last word"
        return self.consent

    async def _moves_of(self, reads, landing):
        return self.moves if reads is EXACT else ()

    async def _read_item(self, logs, key, *, stale):
        return None if key in self.missing else SimpleNamespace(key=key, title="Fix it")

    # -- git and the check -------------------------------------------------------------

    def _checkrunner(self, job, spec):
        async def fetch(branch, base):
            self._did("fetch")
            return Tips({HEADS + branch: self.head, HEADS + base: self.base}, branch, base)

        async def repository():
            return self

        return SimpleNamespace(spec=spec, fetch=fetch, repository=repository)

    def _judge(self, trials, spec, on_ran, *, is_approved, start, undone):
        async def check(tips, message):
            self.message, self.command, self.start = message, spec.check, start
            self._did("check")
            await asyncio.sleep(CHECK_S)
            return replace(self.found, head=tips.head, tested=f"{tips.base}+{tips.head}")

        return SimpleNamespace(check=check)

    async def _replay_if_needed(self, trials, tips, landing, check_fence):
        refs = {**tips.refs, HEADS + tips.branch: self.replayed or tips.head}
        return OwnWork(replace(tips, refs=refs), **self.own)

    async def _work_on(self, branch, seat, repository):
        return work(branch.head)

    async def _git(self, path, *words, env):
        *self.commit, self.message, tree = words
        return tree.replace("^{tree}", "+yes")

    async def _land(self, repository, tips, commit):
        assert self._lock.locked(), "a no could be accepted during the push"
        self._did("push")
        if not tips.base or tips.base != self.base:
            raise GitFailed("stale info")
        self.base = commit
        self._did("answer")
        return self.notice

    async def has(self, commit):
        return commit not in self.missing

    async def contains(self, later, commit):
        return commit in later.split("+")

    async def merge_of(self, base, head):
        return base
