"""Reads one open pull request, and then does what the rules say: check, update or merge it."""

from typing import Final

from msgspec.structs import replace

from crewlet.agents.workspaces.git import GitFailed
from crewlet.features.landing.checks.background.lander import check_again, job_for
from crewlet.features.landing.checks.machine import pull_inputs, queue
from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.machine.pull import Due, PullRequest
from crewlet.features.landing.checks.machine.pull_rules import needs_full_read
from crewlet.features.landing.checks.machine.snapshot_rules import head_of, pull_of
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.features.landing.checks.merging.merger import Merger
from crewlet.features.landing.checks.merging.moves import apply_moves_back
from crewlet.features.landing.forge import description
from crewlet.features.landing.forge.intake.lineage import read_again
from crewlet.features.landing.forge.pulls import presenting, queueing, reading, reviewers
from crewlet.features.landing.forge.pulls.comparison import compare
from crewlet.features.landing.forge.pulls.ending import ending_of
from crewlet.features.landing.forge.pulls.opening import close_duplicates
from crewlet.features.landing.forge.pulls.visit import Visit
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.writes.commands import UPDATE, UpdateItem
from crewlet.storage.statelog.envelope import OPERATOR, Author

MAX_STEPS: Final = 5
"""The most rounds of reading and acting in one visit. The base may move during each check."""

MAX_REASON_CHARS: Final = 300


class OpenPullDriver:
    """One visit to an open pull request. The rules in checks/machine/ say which step is `due`."""

    def __init__(self, visit: Visit) -> None:
        self._visit = visit
        self._forge = visit.forge
        self._controller = visit.controller

    async def run(self) -> None:
        """Read the pull request and do the due step, until nothing is due or nothing changes."""
        await close_duplicates(self._visit)
        for _ in range(MAX_STEPS):
            due = await self._read()
            before = self._visit.landing
            if due in ("check", "merge") and await queueing.is_overtaken(self._visit):
                continue
            if due == "fetch":
                await self._fetch()
            elif due == "check":
                await self._check()
            elif due == "merge":
                await self._merge()
            if due in ("", "merge") or self._visit.landing == before:
                break

    # -- reading ------------------------------------------------------------------------

    async def _read(self) -> Due:
        """Read the pull request, store the result in `visit.landing`, and return the due step."""
        visit = self._visit
        await visit.apply()
        if visit.pull.state != "open":
            return ""
        # Work that may no longer merge leaves the forge's merge queue first, because the reads
        # below may fail.
        must_leave = visit.is_in_turn or queue.must_leave(visit.landing)
        if must_leave:
            await queueing.leave_forges_queue(visit)
        pull_request = await self._forge.pull(visit.pull.number)
        if pull_request.state == "open" and await self._is_dropped():
            await queueing.leave_forges_queue(visit)  # `give_up` may not close it
            await presenting.give_up(visit, pull_request, self._merger)
            closed = replace(pull_request, state="closed")
            await visit.apply(pull_inputs.Ended(closed, at=visit.host.clock.now()))
            return ""
        if pull_request.state != "open":
            await self._end(pull_request)
            return ""
        should_judge = needs_full_read(visit.landing) and not visit.is_in_turn
        await presenting.follow_title(visit, pull_request)
        if should_judge:
            linked_items = await visit.linked_items()
            snapshot = await self._judge(pull_request, exact=False)
            must_leave_now = not must_leave and queue.must_leave(visit.landing, snapshot)
            if must_leave_now and await queueing.leave_forges_queue(visit):
                snapshot = await self._judge(pull_request, exact=False)
            await reviewers.request_review(visit, snapshot, linked_items)
        return visit.pull.due if should_judge else ""

    async def _judge(self, pull_request: PullRequest, *, exact: bool) -> pull_inputs.PullSnapshot:
        """Read CI, reviews and items, and apply the rules. Return what was read.

        Raises Stale if a turn or a person has changed the landing meanwhile.
        """
        visit = self._visit
        linked_items = await visit.linked_items()
        snapshot = await reading.read(
            visit.host, self._forge, visit.landing, pull_request, linked_items, exact=exact
        )
        snapshot = await queueing.with_queue_position(visit, snapshot)
        await apply_moves_back(self._controller, visit.landing, exact=exact)
        async with self._controller.locked(visit.landing) as apply:
            self._expect_unchanged()
            visit.landing = await apply(snapshot)
        return snapshot

    def _expect_unchanged(self) -> None:
        """Raise Stale if the landing has changed since this visit read it, or a turn has it."""
        visit = self._visit
        if self._controller.landings.get(visit.landing.id) != visit.landing or visit.is_in_turn:
            raise Stale("a turn or a person has acted since the read")

    async def _is_dropped(self) -> bool:
        """Whether all items of the pull request are dropped.

        An item that is done or reassigned does not count as dropped.
        """
        visit = self._visit
        for exact in (False, True):  # an exact read costs a write, so it only confirms
            if any(one.item.state != "dropped" for one in await visit.linked_items(exact=exact)):
                return False
        return bool(visit.landing.items)

    async def _end(self, pull_request: PullRequest) -> None:
        """Record that the pull request was merged or closed, and close its items.

        They are closed with a person's role, so that their running turns end and can push no more.
        """
        visit = self._visit
        by = Author(name=self._forge.address.vendor, role=OPERATOR, machine=True)
        was_dropped = pull_request.state == "closed" and visit.landing.state == "withdrawn"
        async with self._controller.locked(visit.landing) as apply:
            for one in await visit.linked_items(exact=True):
                if one.item.state in OPEN_STATES and not was_dropped:
                    change = UpdateItem(
                        key=one.item.key,
                        state="done" if pull_request.state == "merged" else "dropped",
                    )
                    await visit.tracker.write(UPDATE, change, by)
            visit.landing = await apply(None)
            visit.landing = await apply(await ending_of(visit, pull_request))

    # -- what may be due ----------------------------------------------------------------

    def _merger(self) -> Merger:
        landing = self._visit.landing
        job = job_for(self._controller, landing)
        return Merger(self._controller, job, landing, in_turn=False, report=lambda _: None)

    async def _fetch(self) -> None:
        """Fetch the branch and its base, compare them, and store the result in the landing."""
        visit = self._visit
        merger = self._merger()
        tips = await merger.fetch(visit.landing.base)
        if not tips.head or not tips.base:
            raise GitFailed(f"the branch {tips.base_name if tips.head else tips.branch} is gone")
        issues = [one.link.issue for one in await visit.linked_items()]
        compared = await compare(
            await merger.runner.repository(), tips, visit.host.company(), issues
        )
        work = visit.landing.work if tips.head == visit.landing.head else await merger.work_at(tips)
        self._expect_unchanged()
        await visit.apply(pull_inputs.Fetched(visit.landing.head, work, compared))

    async def _check(self) -> None:
        merger = self._merger()
        await check_again(self._visit.host, merger, await merger.on_current_base())
        self._visit.landing = merger.landing

    async def _merge(self) -> None:
        """Read the lineage and the pull request once more, and merge if that is still due.

        The landing is locked from its last check for changes until the forge has answered.
        """
        visit = self._visit
        linked_items = await visit.linked_items()
        issues = [one.link.issue for one in linked_items if one.link.issue]
        messages = await presenting.commit_messages(visit)
        await read_again(visit.forges, visit.landing)
        pull_request = await self._forge.pull(visit.pull.number)
        if pull_request.state != "open":
            return
        snapshot = await self._judge(pull_request, exact=True)
        if visit.pull.due != "merge":
            return
        landing = visit.landing
        title = f"{pull_request.title} (#{pull_request.number})"
        message = description.message_of(landing, pull_request.title, messages, issues)
        async with self._controller.locked(landing) as apply:
            self._expect_unchanged()
            await self._controller.check_fence()
            result = await self._forge.merge(
                pull_request, title, message, waives_ci=bool(head_of(landing).waiver)
            )
            if result.outcome != "merged":
                result = replace(result, reason=one_line(result.reason, MAX_REASON_CHARS))
                visit.landing = await apply(pull_inputs.Postponed(snapshot.at, result, snapshot))
            elif (pull_request := await self._forge.pull(pull_request.number)).state == "merged":
                visit.landing = await apply(
                    pull_inputs.Ended(replace(pull_request, head=landing.head), snapshot)
                )
                visit.forges.wakeups += 1  # this wakes the next pull request in the queue
        if pull_of(visit.landing).due == "update":
            await self._update()

    async def _update(self) -> None:
        """Update the branch: push to it the merge with the base that has passed the check."""
        landing = self._visit.landing
        repository = await self._merger().runner.repository()
        if await repository.has(commit := head_of(landing).update):
            await repository.push(landing.branch, landing.head, commit)
            await self._fetch()
        else:  # another node made that commit, so make and check it again
            await self._check()
