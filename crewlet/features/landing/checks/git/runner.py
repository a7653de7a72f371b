"""Runs `setup` and the check on a branch merged into the current base, in a fresh checkout.

No turn has had that checkout, so only the agent's pushed commits can affect the result.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final

from msgspec import Struct, structs

from crewlet.agents.job import Job, job_of
from crewlet.agents.processes.run import ProcessResult
from crewlet.agents.services import AgentServices
from crewlet.agents.workspaces.checkout import Checkout, FetchedRefs
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.repository import Repository
from crewlet.agents.workspaces.sandbox.caches import digest_of_packages, stamp_of
from crewlet.agents.workspaces.service import Workspaces, origin_of
from crewlet.agents.workspaces.tree import remove_tree
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import SeatBlocked
from crewlet.features.coding.tools.shell import Shell, output_of
from crewlet.features.landing.checks.git.cache import copy_cache
from crewlet.features.landing.checks.git.listing import Listing, listing_of
from crewlet.features.landing.checks.git.skipped import make_questions, up_to_date, why_skipped
from crewlet.features.landing.checks.git.working_trees import hidden_sources
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.turns.contract.turn import Turn
from crewlet.turns.contract.workspace import Workspace

MAKE_QUESTION_TIMEOUT_S: Final = 30.0
"""The time limit of `make --question`, which tells whether make has skipped a target."""

# Without `pipefail`, `make test | tail` would always pass. An image's `sh` may lack that option.
_STRICT: Final = "(set -o pipefail) 2>/dev/null && set -o pipefail; set -e"

_COLOURS_AND_CONTROLS: Final = re.compile(r"\x1b\[[0-?]*[ -/]*[@-~]|[\0-\x08\x0b-\x1f\x7f-\x9f]")


class Tips(Struct, frozen=True):
    """The commits of a branch (`head`) and its `base` at one fetch; '' for a missing branch."""

    refs: Mapping[str, str]
    branch: str
    base_name: str

    @property
    def head(self) -> str:
        return self.refs.get(HEADS + self.branch, "")

    @property
    def base(self) -> str:
        return self.refs.get(HEADS + self.base_name, "")


class CheckRun(Struct, frozen=True):
    """The result of running `setup` and the check.

    - `failure` names the command that failed, and how. It is empty after a pass.
    - `output` is what the last command printed.
    - `skipped` says why a pass has run nothing, if the node knows that.
    - `in_setup` is true if it was `setup` that ended with an error code.
    """

    failure: str
    output: str
    timed_out: bool = False
    skipped: str = ""
    in_setup: bool = False


class CheckRunner:
    """Runs checks for one turn, or for one job outside a turn.

    Methods raise GitFailed, Damaged, SeatBlocked and OSError.
    """

    def __init__(self, turn: Turn | Job, spec: WorkspaceSpec) -> None:
        self._job = job_of(turn)
        self._spec = spec
        self._workspaces = workspaces_of(turn)
        self._listed: tuple[str, Listing] = ("", {})

    @property
    def spec(self) -> WorkspaceSpec:
        return self._spec

    @property
    def agents(self) -> AgentServices:
        assert self._job.agents is not None
        return self._job.agents

    async def listing(self, base: str) -> Listing:
        """Return the files of the commit `base`. The last result is cached."""
        if self._listed[0] != base:
            self._listed = (base, await listing_of(await self.repository(), base))
        return self._listed[1]

    async def repository(self) -> Repository:
        """Return the repository. Call it again after a check, in case its token has expired."""
        return await self._workspaces.repository(self._spec)

    async def fetch(self, branch: str, base: str = "") -> Tips:
        """Fetch a branch and its base. Without `base`, use the `workspace`'s or the default one."""
        repository = await self.repository()
        base = base or self._spec.base or await repository.default_branch()
        return Tips(await repository.fetch(branch, base), branch, base)

    @asynccontextmanager
    async def checkout(self, tips: Tips, at: str = "") -> AsyncIterator[Checkout]:
        """Check out `at`, or else the base, or the branch of a repository that has no base yet."""
        repository = await self.repository()
        name = tips.base_name if tips.base else tips.branch
        origin = origin_of(self._job.seat, repository.url, name)
        one_host = self._spec.is_closed
        async with self._workspaces.scratch(self._job.seat.handle, repository) as folder:
            made = Checkout(folder / "checkout", repository.clone, origin, repository.env, one_host)
            await made.create(FetchedRefs(refs=tips.refs, base=name, default=name, start=at))
            yield made

    async def run_on_base(self, tips: Tips) -> CheckRun:
        """Run `setup` and the check on the base alone, to see whether it fails by itself."""
        async with self.checkout(tips) as checkout:
            ran = await self.run(checkout, tips)
        if ran.failure and not ran.timed_out:
            await self._discard_cache()  # a package may be damaged, so the next check starts anew
        return ran

    async def run(self, checkout: Checkout, tips: Tips) -> CheckRun:
        """Run `setup` and `check` in the checkout. Raises TurnStopped too.

        If `setup` fails with the cached packages, it is tried once more with an empty cache.
        """
        cache = checkout.path.with_name("cache")
        if self._spec.setup and tips.base and self._job.is_trusted:
            await self._copy_cache(tips, cache)
        cache.mkdir(exist_ok=True)
        ran = await self._run(checkout, tips, cache, self._spec.check)
        if ran.in_setup and await self._discard_cache():
            for folder in (cache, cache.with_name("home")):
                await asyncio.to_thread(remove_tree, folder)
            cache.mkdir()
            return await self._run(checkout, tips, cache, self._spec.check)
        return ran

    async def start_seat_cache(self) -> None:
        """Fill a seat's new cache from the check's, so that packages are downloaded once."""
        caches = self._workspaces.caches
        cache = caches.path_of(self._job.seat.handle, "seat")
        async with caches.locks[cache]:
            if any(cache.iterdir()) or stamp_of(cache).read_bytes():
                return
            repository = await self.repository()
            refs = await repository.fetch()
            tips = Tips(refs, "", self._spec.base or await repository.default_branch())
            if not tips.base:
                return
            copy = cache.with_suffix(".new")
            await asyncio.to_thread(remove_tree, copy)
            await self._copy_cache(tips, copy)
            for part in list(copy.iterdir()):  # a sandbox may have mounted the folder itself
                part.rename(cache / part.name)
            copy.rmdir()
            stamp_of(cache).write_text(tips.base)  # a `setup` may download nothing

    async def _discard_cache(self) -> bool:
        """Discard the check's cache of packages, and return whether that was done.

        An outsider's work is checked without that cache, and must not affect it.
        """
        if not self._job.is_trusted:
            return False
        caches = self._workspaces.caches
        with caches.open(self._job.seat.handle, "check") as cache:
            return await caches.discard(cache)

    async def _copy_cache(self, tips: Tips, to: Path) -> None:
        """Copy the check's cache of packages to `to`.

        If the base's packages have changed, the cache is first filled again by `setup` on the base.
        """
        caches = self._workspaces.caches
        files = (f"{one.id}\t{path}" for path, one in (await self.listing(tips.base)).items())
        digest = digest_of_packages(self._spec.setup, files)
        with caches.open(self._job.seat.handle, "check") as cache:
            async with caches.locks[cache]:
                if stamp_of(cache).read_bytes() != digest.encode():
                    async with self.checkout(tips) as base:
                        if not (await self._run(base, tips, cache)).failure:
                            stamp_of(cache).write_text(digest)
                await copy_cache(cache, to)

    async def _run(self, checkout: Checkout, tips: Tips, cache: Path, check: str = "") -> CheckRun:
        """Run `setup` and then `check`, under one time limit. Without `check`, run only `setup`."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + self._spec.check_timeout_s
        async with self._shell(checkout, tips, cache) as shell:
            questions = make_questions(check, checkout.path)  # before the check makes such a file
            for script in filter(None, (self._spec.setup, check)):
                left_s = max(deadline - loop.time(), 1.0)
                ended = await shell.run(
                    f"{_STRICT}\n{script}",
                    timeout_s=left_s,
                    by="agent" if script == check else "setup",
                )
                self._job.checkpoint()
                if ended.code is None:
                    late = (
                        f"did not end within {self._spec.check_timeout_s:g} s (`check_timeout_s`)"
                    )
                    return CheckRun(
                        f"{quoted_command(script)} {late}", _output(ended), timed_out=True
                    )
                if ended.code != 0:
                    failure = f"{quoted_command(script)} ended with exit code {ended.code}"
                    return CheckRun(failure, _output(ended), in_setup=script != check)
            skipped = why_skipped(check, _output(ended), checkout.path)
            for goal, question in questions.items():
                if (
                    not skipped
                    and (await shell.run(question, timeout_s=MAKE_QUESTION_TIMEOUT_S)).code == 0
                ):
                    skipped = up_to_date(goal)
        return CheckRun("", _output(ended), skipped=one_line(skipped, 200))

    @asynccontextmanager
    async def _shell(self, checkout: Checkout, tips: Tips, cache: Path) -> AsyncIterator[Shell]:
        """Yield a shell in the seat's sandbox, in which this checkout replaces the seat's own."""
        home = checkout.path.with_name("home")
        home.mkdir()
        tracked = await self.listing(tips.base)
        company = self._workspaces.folder
        hidden = await hidden_sources(await self.repository(), tracked, self._spec, company)
        workspace = Workspace(
            path=checkout.path,
            branch=checkout.origin.branch,
            env={},
            readable=(checkout.clone.path,),
            writable=(checkout.path,),
            replacement_mounts={path: checkout.path / name for path, name in hidden.items()},
        )
        agents = structs.replace(self.agents, private=(*self.agents.private, *hidden))
        async with AsyncExitStack() as stack:
            gateway = None
            if self._spec.is_closed:
                from crewlet.agents.gateway.turn_gateway import new_gateway  # it imports httpx2

                gateway = await stack.enter_async_context(new_gateway(self._job, self._spec))
            job = structs.replace(self._job, agents=agents, workspace=workspace, gateway=gateway)
            yield Shell(job, checkout.path, home, cache)


def workspaces_of(turn: Turn | Job) -> Workspaces:
    agents = job_of(turn).agents
    if agents is None or agents.workspaces is None:
        raise SeatBlocked("a workspace needs a data folder", fix="start the node with `admin=True`")
    return agents.workspaces


def quoted_command(script: str) -> str:
    """A command as a verdict names it."""
    return f"`{one_line(script, 120)}`"


def _output(ended: ProcessResult) -> str:
    return _COLOURS_AND_CONTROLS.sub("", re.sub(r"\r\n?", "\n", output_of(ended)))
