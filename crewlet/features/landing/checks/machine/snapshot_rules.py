"""Decides what to do next with a pull request, from one read of its CI and reviews. No I/O.

The rules take and return a `Landing`: the stored state of a branch on its way into its base.

`CONDITIONS` lists what can stand in the way, such as a draft, new commits, red CI or a request for
changes. Each is a function that returns the new landing, or None if it does not apply. The first
that applies decides. If none does, the forge is ready, and reason.py decides. A merge then still
waits for its turn and for a check on the current base: see queue.py.
"""

from collections.abc import Callable
from datetime import timedelta
from typing import Any, Final

from msgspec.structs import replace

from crewlet.common.wording import with_work
from crewlet.features.landing.checks.machine import bots
from crewlet.features.landing.checks.machine.advice import Audience, describe_objectors
from crewlet.features.landing.checks.machine.approvals import with_review_approval
from crewlet.features.landing.checks.machine.ci_problems import (
    HIDDEN,
    SILENT,
    CiProblem,
    job_names,
    problems_of,
    waiver_covers,
    waiver_of,
)
from crewlet.features.landing.checks.machine.landing import (
    AskForHelp,
    Hold,
    Landing,
    SetState,
    Wake,
)
from crewlet.features.landing.checks.machine.objections import objections
from crewlet.features.landing.checks.machine.pull import ChangeRequest, Due, Head, Objections, Pull
from crewlet.features.landing.checks.machine.pull_inputs import PullSnapshot
from crewlet.features.landing.checks.machine.reason import (
    AskPerson,
    DoNotMerge,
    Facts,
    InstructAgent,
    Merge,
    approval_overrides,
    must_store_reason,
    ruling,
)
from crewlet.features.landing.checks.machine.transitions import (
    asking_person,
    held,
    instructing_agent,
    submitted,
    with_effects,
    with_lasting_request,
    with_post,
    with_state,
    with_verdict,
)
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.turns.contract.branch import listed

MIN_GREEN_TIME: Final = timedelta(seconds=30)
"""How long CI must stay green before it counts, because a job may start late."""

CI_START_TIMEOUT: Final = timedelta(minutes=15)
"""If CI has reported nothing for this long, a person is asked whether to merge without it."""
CI_FINISH_TIMEOUT: Final = timedelta(hours=2)
"""If CI or the forge's merge queue has not finished after this long, a person must act."""


def after_reading(landing: Landing, snapshot: PullSnapshot) -> Landing:
    """Return the landing after one read. Its `pull.due` says what the node does next."""
    landing = with_review_approval(
        _note_ci_and_comments(landing, snapshot),
        snapshot,
        (landing.head, *head_of(landing).earlier),
    )
    # `_blocked_by_protection` sets `lacks_approval` again if it still applies. But after a move of
    # the base an earlier condition decides, so it is kept then. Otherwise each move would request
    # the review anew.
    has_base_moved = (
        snapshot.pull_request.head == landing.head
        and snapshot.base != pull_of(landing).compared.base
    )
    lacks_approval = (
        pull_of(landing).lacks_approval and has_base_moved and not snapshot.pull_request.is_draft
    )
    landing = with_pull(
        landing, due="", lacks_approval=lacks_approval, is_rebased=snapshot.is_rebased
    )
    if head_of(landing).queued_since is None:
        landing = replace(landing, reason="")
    landing = with_missing_approvals(landing, snapshot)
    for condition in CONDITIONS:
        if (decided := condition(landing, snapshot)) is not None:
            return decided
    return _apply_ruling(landing, snapshot)


def _apply_ruling(landing: Landing, snapshot: PullSnapshot) -> Landing:
    """The forge is ready to merge: do what reason.py decides."""
    assert landing.check is not None
    facts = facts_of(landing, snapshot)
    match ruling(landing, facts):
        case Merge(reason=reason, automerge=automerge):
            merging = _with_next_step(landing, "merge", f"its merge ({reason})")
            return replace(merging, reason=reason, automerge=automerge)
        case AskPerson() as ask:
            ask = replace(ask, why=_request_text(landing, ask.why))
            return asking_person(
                landing, landing.check, ask, always_needs_person=must_store_reason(landing, facts)
            )
        case InstructAgent() as instruction:
            return instructing_agent(landing, instruction)
        case Hold() as hold:
            return _with_hold(landing, hold)
        case DoNotMerge():
            return waiting_for_person(landing, "a person to merge it")


def _request_text(landing: Landing, why: str) -> str:
    """Return the text of a request to merge: why it is asked, who objects, and the URL."""
    pull = pull_of(landing)
    objects = f"{describe_objectors(pull.objections, Audience(()))}." if pull.objections.by else ""
    return " ".join(filter(None, (why, objects, f"{pull.url} is ready.".strip())))


def with_missing_approvals(landing: Landing, snapshot: PullSnapshot) -> Landing:
    """Note what the merge still needs from people, so that advice.py can tell them."""
    change_requests = [one for one in snapshot.reviews if not one.approves and not one.is_by_agent]
    why = ""
    if change_requests and change_requests[0].is_disabled:
        why = "a person who has left has requested changes"
    elif change_requests:
        why = f"`{change_requests[0].by}` has requested changes, and must review it again"
    elif snapshot.lacks_approval or (
        head_of(landing).was_blocked and not (snapshot.approvals or snapshot.demands)
    ):
        why = "the branch's protection needs an approving review"
    needs_approval = landing.check is not None and isinstance(
        ruling(landing, facts_of(landing, snapshot)), AskPerson
    )
    stored_requests = tuple(
        ChangeRequest(one.person or one.by, one.may_approve_merge, one.is_disabled)
        for one in change_requests
    )
    objectors = Objections()
    if pull_of(landing).merge != "off":
        objectors = objections(landing, snapshot.consent)
    return with_pull(
        landing,
        needs_review=why,
        needs_approval=needs_approval,
        change_requests=stored_requests,
        objections=objectors,
    )


def _note_ci_and_comments(landing: Landing, snapshot: PullSnapshot) -> Landing:
    """Note since when CI has been green on this head, and whether the repository has CI at all.

    A new comment of a person also resets the counts of how often the work was sent back.
    """
    pull = pull_of(landing)
    # What people have done on this work's own item or pull request, except for mere thanks.
    acts = (one for one in snapshot.consent.acts if one.is_own and one.effect != "courtesy")
    # Only an act in the tracker names the item's `field` that it has changed, such as `comment`.
    tracker_acts = (one for one in acts if one.field)
    last_comment = max((one.position for one in tracker_acts), default=0)
    if last_comment > pull.last_comment_position:
        landing = with_pull(landing, last_comment_position=last_comment, rounds=0, conflicts=0)
        landing = with_head(landing, was_returned=False)
    if snapshot.pull_request.head != landing.head:
        return landing
    expects_ci = pull.has_ci or any(job.is_ci for job in (*snapshot.jobs, *snapshot.base_jobs))
    is_green = all(job.state == "green" for job in snapshot.jobs)
    is_ci_missing = not snapshot.jobs and (expects_ci or pull.compared.has_ci_files)
    head = head_of(landing)
    green_since = (head.green_since or snapshot.at) if is_green and not is_ci_missing else None
    landing = with_head(landing, since=head.since or snapshot.at, green_since=green_since)
    if snapshot.pull_request.mergeability != "unknown":
        landing = with_head(
            landing, was_blocked=snapshot.pull_request.mergeability == "blocked" and is_green
        )
    return with_pull(landing, has_ci=expects_ci)


# -- the conditions --------------------------------------------------------------------


def _draft_or_other_base(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Wait for a person who has made the pull request a draft, or changed its base."""
    if snapshot.pull_request.is_draft:
        return waiting_for_person(landing, "a person to mark the draft as ready")
    if snapshot.pull_request.base != landing.base:
        return waiting_for_person(
            landing, f"a person to merge it, or to set its base back to {landing.base}"
        )
    return None


def _new_commits(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Fetch first, if the forge has a head or a base that the node has not compared yet."""
    compared = pull_of(landing).compared
    is_known = (
        landing.head == snapshot.pull_request.head == compared.head
        and snapshot.base == compared.base
    )
    return None if is_known else with_pull(landing, due="fetch")


def _stay_failed_unless_ci_recovered(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Leave failed work alone, unless a person has run CI again and it is green now."""
    if landing.state != "failed":
        return None
    has_failed_ci = (
        landing.check is not None and landing.check.on_forge and landing.check.reason == "check"
    )
    waits_for_person = landing.fixer == "person" and has_failed_ci
    if (
        waits_for_person
        and head_of(landing).green_since
        and not _agents_objections(landing, snapshot)
    ):
        return _with_next_step(with_head(landing, was_returned=False), "check", "its check")
    return landing


def _wait_for_hold(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Wait for a hold, such as an open question, unless a person has approved in spite of it."""
    if snapshot.hold is None or approval_overrides(landing, snapshot.hold, on_forge=True):
        return None
    return landing if landing.state == "declined" else held(landing, snapshot.hold)


def _stay_declined(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Spend no further check on work that a person has refused."""
    return (
        landing
        if landing.state == "declined" and landing.refused_at and not landing.approved_by
        else None
    )


def _run_missing_check(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Have the work checked. That also finds a conflict, and sends it back."""
    has_conflict = pull_of(landing).compared.conflicts and not snapshot.is_checked
    if has_conflict or landing.work.verdict != "passed":
        return _with_next_step(landing, "check", "its check")
    return None


def _red_ci(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Send red CI back to the agent. If the same jobs fail on the base, ask a person."""
    red = job_names(snapshot.jobs, "red")
    if not red or job_names(snapshot.jobs, "running"):
        return None
    if set(red) <= set(job_names(snapshot.base_jobs, "red")):
        return _unless_waived(landing, *problems_of(snapshot.jobs, landing.base))
    return _send_failure_back(
        landing, snapshot, f"CI failed on {_head_and_url(landing)}: {listed(red)}.", snapshot.logs
    )


def _agents_review(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Send the work back if an agent has requested changes to this head."""
    if not (objections_text := _agents_objections(landing, snapshot)):
        return None
    return _send_failure_back(
        landing,
        snapshot,
        f"An agent requests changes to {_head_and_url(landing)}.",
        objections_text,
    )


def _unfinished_ci(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Wait until CI has been green for a while. If it never gets there, ask a person."""
    head = head_of(landing)
    waited = snapshot.at - (head.since or snapshot.at)
    if head.green_since is not None:
        if snapshot.at - head.green_since >= MIN_GREEN_TIME:
            return None
        return waiting_for_forge(landing, "a second look, in case a job of CI starts late")
    if job_names(snapshot.jobs, "running") and waited < CI_FINISH_TIMEOUT:
        return waiting_for_forge(landing, "CI")
    if problems := list(problems_of(snapshot.jobs, landing.base)):
        return _unless_waived(landing, *problems)
    if waited < CI_START_TIMEOUT:
        return waiting_for_forge(landing, "CI to start")
    return _unless_waived(landing, SILENT)


def _hidden_check(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Wait for a check that the token cannot read. GitHub does not say if it runs or failed."""
    head = head_of(landing)
    # GitHub says `unstable` if a check has not passed. All visible ones are green, so it is hidden.
    if snapshot.pull_request.mergeability != "unstable" or head.green_since is None:
        return None
    if snapshot.at - (head.since or snapshot.at) < CI_START_TIMEOUT:
        return waiting_for_forge(landing, "a check that the token cannot read")
    return _unless_waived(landing, HIDDEN)


def _needless_waiver(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Stop asking whether to merge without CI, once CI is green after all."""
    head = head_of(landing)
    if not head.waiver or head.green_since is None:
        return None
    # Only these two states of GitHub show that a check which the token cannot read has passed.
    if head.waiver == HIDDEN.kind and snapshot.pull_request.mergeability not in (
        "clean",
        "has_hooks",
    ):
        return None
    return _with_next_step(with_head(landing, waiver=""), "check", "its check")


def _changes_requested(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Wait for each person who has requested changes."""
    people = [one.by for one in snapshot.reviews if not one.approves and not one.is_by_agent]
    return waiting_for_person(landing, f"a new review by {listed(people)}") if people else None


def _wait_for_answer(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Change nothing while a person has been asked, and has not approved."""
    return landing if landing.state != "submitted" and not landing.approved_by else None


def _wait_for_forge_queue(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Wait while the pull request is in the forge's own merge queue."""
    if (since := head_of(landing).queued_since) is None:
        return None
    if snapshot.at - since < CI_FINISH_TIMEOUT:
        return waiting_for_forge(landing, "the merge queue")
    return waiting_for_person(landing, "a person: the merge queue has not merged it in two hours")


def _new_settings(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Check the work again if the seat's `workspace` has changed since its check.

    Work that is in the node's queue is skipped, because the queue checks it in its turn.
    """
    is_due = snapshot.has_new_settings and head_of(landing).queue_entry is None
    return _with_next_step(landing, "check", "its check") if is_due else None


def _blocked_by_protection(landing: Landing, snapshot: PullSnapshot) -> Landing | None:
    """Wait for what the branch's protection demands. Until then, no approval merges it."""
    if snapshot.lacks_approval:
        facts = facts_of(landing, snapshot)
        # That review will approve the merge, so no request follows. Any reason why the work needs a
        # person must be shown now.
        why = facts.why_needs_person or facts.consent.why_needs_person or facts.check_result.doubt
        what = f"an approving review. {why}" if why else "an approving review"
        return with_pull(waiting_for_person(submitted(landing), what), lacks_approval=True)
    # After each move of the base, GitHub says `unknown` for a moment. Its last answer then counts.
    state = snapshot.pull_request.mergeability
    is_blocked = state == "blocked" or (state == "unknown" and head_of(landing).was_blocked)
    if not is_blocked:
        return None
    # Only admins can read a classic protection, which most often wants an approval.
    may_lack_approval = not snapshot.approvals and not snapshot.demands
    return with_pull(
        waiting_for_person(submitted(landing), blocked_by(snapshot)),
        lacks_approval=may_lack_approval,
    )


CONDITIONS: Final[tuple[Callable[[Landing, PullSnapshot], Landing | None], ...]] = (
    _draft_or_other_base,
    _new_commits,
    _stay_failed_unless_ci_recovered,
    _wait_for_hold,
    _stay_declined,
    _run_missing_check,
    _red_ci,
    _agents_review,
    bots.send_reviews_to_agent,
    _unfinished_ci,
    _hidden_check,
    _needless_waiver,
    _changes_requested,
    _wait_for_answer,
    _wait_for_forge_queue,
    _new_settings,
    _blocked_by_protection,
)


# -- what conditions read --------------------------------------------------------------


def facts_of(landing: Landing, snapshot: PullSnapshot) -> Facts:
    """Collect what reason.py needs to decide about a pull request."""
    assert landing.check is not None
    pull = pull_of(landing)
    return Facts(
        merge=pull.merge,
        check_result=landing.check,
        hold=snapshot.hold,
        is_paused=snapshot.is_paused,
        why_needs_person=pull.compared.why_needs_person
        or snapshot.why_needs_person
        or bots.why_needs_person(landing, snapshot),
        consent=snapshot.consent,
        on_forge=True,
    )


def blocked_by(snapshot: PullSnapshot) -> str:
    """Say what the branch's protection needs. The text follows "waits for"."""
    demands = " or ".join(snapshot.demands) or "an approval, a check or a resolved conversation"
    return f"the forge to allow its merge: the branch's protection needs {demands}"


def _head_and_url(landing: Landing) -> str:
    """Name the head and its pull request, for a message."""
    return f"{landing.head[:7]} ({pull_of(landing).url})"


def _agents_objections(landing: Landing, snapshot: PullSnapshot) -> str:
    """Return the texts of the agents' reviews that request changes to this head, or ''."""
    of_agents = (one for one in snapshot.reviews if one.is_by_agent and one.commit == landing.head)
    return "\n\n".join(f"{one.by}: {one.text}" for one in of_agents if not one.approves)


def pull_of(landing: Landing) -> Pull:
    return landing.pull or Pull()


def head_of(landing: Landing) -> Head:
    """Return what is known about the current head on the pull request; blank for a new head."""
    head = pull_of(landing).head
    return head if head.commit == landing.head else Head(commit=landing.head)


# -- what conditions decide ------------------------------------------------------------


def with_pull(landing: Landing, **changes: Any) -> Landing:
    return replace(landing, pull=replace(pull_of(landing), **changes))


def with_head(landing: Landing, **changes: Any) -> Landing:
    return with_pull(landing, head=replace(head_of(landing), **changes))


def waiting_for_forge(landing: Landing, what: str) -> Landing:
    """Note that the work waits for `what`, which needs no act of a person."""
    return _with_hold(landing, Hold("forge", what))


def waiting_for_person(landing: Landing, what: str) -> Landing:
    """Note that the work waits for `what`, which a person must do."""
    return _with_hold(landing, Hold("review", what))


def _with_hold(landing: Landing, hold: Hold) -> Landing:
    """Set the hold of submitted work.

    In any other state the landing stays as it is, so that an open request is not ended and made
    again.
    """
    return replace(landing, hold=hold) if landing.state == "submitted" else landing


def _with_next_step(landing: Landing, due: Due, what: str) -> Landing:
    """Make `due` the node's next step. Meanwhile people see that the work waits for `what`."""
    return with_pull(waiting_for_forge(submitted(landing), what), due=due)


def _unless_waived(landing: Landing, *problems: CiProblem) -> Landing | None:
    """Ask a person whether to merge in spite of these problems with CI.

    Return None if they have already approved in spite of these very problems.

    Unlike other requests, this one does not make the branch need an approval from now on. So `auto`
    can still merge it if CI recovers.
    """
    assert landing.check is not None
    why = "; ".join(one.text for one in problems)
    if pull_of(landing).merge == "off":
        return waiting_for_person(landing, f"a person: {why}")
    if landing.state != "submitted":
        return landing
    waiver = head_of(landing).waiver
    if (
        landing.approval is not None
        and landing.approval.ci_waiver == waiver
        and waiver_covers(waiver, problems)
    ):
        return None
    check = landing.check.with_obstacle(f"{why}. A yes merges {pull_of(landing).url} without CI.")
    asked = with_lasting_request(with_head(landing, waiver=waiver_of(problems)), check)
    return replace(asked, why_needs_person=landing.why_needs_person, approval=landing.approval)


def _send_failure_back(landing: Landing, snapshot: PullSnapshot, text: str, output: str) -> Landing:
    """Send the failure to the agent, or ask a person if the agent cannot fix it."""
    rounds = pull_of(landing).rounds
    head = head_of(landing)
    failure = CheckResult(
        verdict="failed", head=landing.head, text=text, output=output, reason="check", on_forge=True
    )
    landing = with_effects(
        with_state(landing, "failed"), *(SetState(key, "doing") for key in landing.claimed_states)
    )
    landing = with_head(with_verdict(landing, failure), was_returned=True)
    # `was_returned`: the agent has had this commit back before. `is_foreign`: it did not push it.
    if head.was_returned or head.is_foreign or rounds >= snapshot.retries:
        return with_effects(replace(landing, fixer="person"), AskForHelp())
    landing = with_post(
        landing, with_work(f"It goes back: round {rounds + 1} of {snapshot.retries}.", text)
    )
    return with_effects(with_pull(replace(landing, fixer="agent"), rounds=rounds + 1), Wake())
