"""Reads an open pull request's CI, reviews and items into a `PullSnapshot` for the rules."""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from crewlet.features.approvals.names import own_names
from crewlet.features.landing.checks.lineage.reader import consent_from
from crewlet.features.landing.checks.machine import retries
from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.pull import Job, PullRequest, Review
from crewlet.features.landing.checks.machine.pull_inputs import PullSnapshot
from crewlet.features.landing.checks.machine.snapshot_rules import head_of, pull_of
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.features.landing.checks.merging.merger import settings_of
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.features.landing.checks.turn.claims import can_fix_failures
from crewlet.features.landing.forge import bot_reviews, ordering
from crewlet.features.landing.forge.bot_reviews import is_bot
from crewlet.features.landing.forge.description import LinkedItem
from crewlet.features.landing.forge.links import LinkStore
from crewlet.features.landing.forge.markup import end_of_log
from crewlet.features.landing.forge.people import MAY_ONLY_OBJECT, People
from crewlet.features.landing.forge.vendors.client import Forge, is_dismissed, review_of
from crewlet.framework.feature import Host
from crewlet.sources.fields import Payload

MAX_LOGS: Final = 3
"""Of how many failed jobs the agent is sent the log."""
MAX_LOG_CHARS: Final = 4000
"""How much of the end of a log, or of a review's text, is kept."""

_AWAITS_CI: Final = ("submitted", "waiting", "declined")


async def read(
    host: Host,
    forge: Forge,
    landing: Landing,
    pull_request: PullRequest,
    linked_items: Sequence[LinkedItem],
    *,
    exact: bool,
) -> PullSnapshot:
    """Read the pull request from the forge, then its items. With `exact`, no write is missed."""
    jobs = await forge.jobs(pull_request.head)
    own_reviews = await forge.all_reviews(pull_request.number)
    raw_reviews = [*await forge.objections_on(pull_of(landing).replaced), *own_reviews]
    people = await _people(host, forge, exact=exact and bool(raw_reviews))
    verdicts = forge.verdicts_in(raw_reviews)  # each reviewer's last approval or change request
    reviews = await _reviews(people, verdicts)
    past_approvals = await _past_approvals(people, landing, raw_reviews, verdicts)
    bots = await bot_reviews.read(forge, people, landing, own_reviews)
    if bots:
        await bot_reviews.limit_tools(LinkStore(host.store), linked_items)
    protection = await forge.protection(landing.base)
    is_rebased = await forge.is_rebased(landing.base)
    left_queue = await _left_queue(forge, landing, pull_request)
    base = await forge.tip(landing.base)
    red = [job for job in jobs if job.state == "red"]
    base_jobs = await forge.base_jobs(base) if red or not jobs else []
    awaits_ci = landing.state in _AWAITS_CI and not pull_request.is_draft
    returns_to_agent = awaits_ci and _has_new_failure(jobs, base_jobs)
    logs = [await _log(forge, job, pull_request.head) for job in red[:MAX_LOGS] if returns_to_agent]
    names = own_names(host.company(), landing.seat, await forge.me()) if reviews else ()
    offset = await ordering.store_clock_offset(forge.api.skew, linked_items, LinkStore(host.store))
    holds = HoldFinder(host, landing.seat, exact=exact)
    await holds.reads.read_items(landing)
    if await holds.lost_items(landing):
        raise Stale("its item was closed or reassigned")
    is_paused = await host.is_paused(landing.seat)
    why_needs_person = _why_needs_person(linked_items) or await holds.why_needs_person(landing)
    hold = await holds.hold_on_items(landing)
    consent = await consent_from(holds.reads, landing)
    if (spec := host.company().workspaces.get(landing.seat)) is None:
        raise Stale("the seat's `workspace` was changed")
    now, settings, check = host.clock.now(), settings_of(spec), landing.check
    is_checked = check and retries.is_pass_still_valid(check, landing.head, base, settings, now)
    agent_can_fix = can_fix_failures(host.company(), landing.seat) and not landing.is_nodes_revert
    snapshot = PullSnapshot(
        at=now,
        pull_request=pull_request,
        base=base,
        jobs=tuple(jobs),
        base_jobs=tuple(base_jobs),
        logs="\n\n".join(logs),
        reviews=reviews,
        past_approvals=past_approvals,
        is_checked=bool(is_checked),
        hold=hold,
        is_paused=is_paused,
        why_needs_person=why_needs_person,
        consent=consent,
        retries=spec.check_retries if agent_can_fix else 0,
        has_new_settings=check is not None and check.settings != settings,
        bots=bots,
        approvals=await _approvals(people, landing, verdicts),
        required_approvals=protection.required_approvals,
        demands=protection.demands,
        is_rebased=is_rebased,
        left_queue=left_queue,
    )
    approving = (one for one in verdicts if one.approves)
    approvals = [replace(one, person=people.author(one.by).name) for one in approving]
    return ordering.with_reviews(snapshot, approvals, names, offset)


def _has_new_failure(jobs: Sequence[Job], base_jobs: Sequence[Job]) -> bool:
    """Whether CI has ended with a failed job that does not fail on the base."""
    red = {job.name for job in jobs if job.state == "red"}
    is_new = red - {job.name for job in base_jobs if job.state == "red"}
    return bool(is_new) and all(job.state != "running" for job in jobs)


async def _people(host: Host, forge: Forge, *, exact: bool) -> People:
    await host.disabled.confirm(exact=exact)
    return People(host.company(), forge, host.disabled)


async def _reviews(people: People, reviews: Sequence[Review]) -> tuple[Review, ...]:
    """Return the reviews that count, each with who its author is.

    Those of agents and of people who may push count. A request for changes also counts from a
    triager, and from a person who is disabled or whose rights are unknown.
    """
    counting = []
    for one in reviews:
        if one.approves and await people.has_only_a_role(one.by):
            continue
        access = await people.access_of(one.by)
        may_object = access in MAY_ONLY_OBJECT or people.is_disabled(one.by)
        if access in ("writer", "agent") or (may_object and not one.approves):
            text = end_of_log(one.text, MAX_LOG_CHARS)
            is_writer = access == "writer"
            review = replace(
                one,
                text=text,
                is_by_agent=access == "agent",
                person=people.author(one.by).name,
                may_approve_merge=one.approves
                or (is_writer and not await people.has_only_a_role(one.by)),
                is_disabled=people.is_disabled(one.by),
            )
            counting.append(review)
    return tuple(counting)


async def _past_approvals(
    people: People, landing: Landing, raw_reviews: Sequence[Payload], verdicts: Sequence[Review]
) -> tuple[Review, ...]:
    """Return the approvals that were used before, or that have ended, as by a dismissal.

    GitHub does not say whether a dismissed review was an approval, so each counts as one here.
    """
    approving = {one.by for one in verdicts if one.approves}
    past = []
    for one in raw_reviews:
        review = review_of(one)
        has_ended = is_dismissed(one) or review.by not in approving
        may_be_approval = one.get("state") in ("APPROVED", "DISMISSED")
        if review.id in pull_of(landing).used_reviews or (
            may_be_approval and await _counts_no_more(people, review.by, has_ended=has_ended)
        ):
            past.append(review)
    return tuple(past)


async def _counts_no_more(people: People, login: str, *, has_ended: bool) -> bool:
    """Whether this person's approval once counted, and does no more.

    Disabling a person ends their approval, unless their account may still push.
    """
    if people.is_disabled(login):
        return has_ended or await people.access_of(login) != "writer"
    return has_ended and await people.access_of(login) == "writer"


async def _approvals(people: People, landing: Landing, reviews: Sequence[Review]) -> int:
    """Count the approvals that the branch's protection may accept.

    An uncertain one is counted. That is safe: if it does not count, the forge refuses the merge.
    """
    logins = [one.by for one in reviews if pull_of(landing).may_count(one)]
    uncounted = ("stranger", "triager")
    return sum([is_bot(by) or await people.access_of(by) not in uncounted for by in logins])


async def _left_queue(forge: Forge, landing: Landing, pull_request: PullRequest) -> str:
    """Return why the pull request has left the forge's merge queue unmerged, or ''."""
    head = head_of(landing)
    if head.queued_since is None:
        return ""
    why = await forge.left_queue(pull_request.number, head.queue_request, head.queued_since)
    return one_line(why, 300)


async def _log(forge: Forge, job: Job, commit: str) -> str:
    """Return a job's name and the end of its log, or its description and URL if it has no log."""
    text = await forge.log(job, commit) or f"{job.description}\n{job.url}"
    return f"{end_of_log(job.name, 200)}:\n{end_of_log(text, MAX_LOG_CHARS)}"


def _why_needs_person(linked_items: Sequence[LinkedItem]) -> str:
    if any(one.link.is_by_stranger for one in linked_items):
        return "The issue is a stranger's, so a person decides."
    return ""
