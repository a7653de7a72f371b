"""The rules for work that is merged through a pull request: opening, following and ending it.

Each function takes the branch's `Landing` and one input of pull_inputs.py, and returns the new one.
No I/O. An agent "claims" a commit by calling it finished, which sets `claimed_commit`.

Such work is `submitted` where other work would be `approved`. The node pushes only approved work to
the base, so it never goes around the pull request.
"""

from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any, Final

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import bots, pull_inputs, queue, sentences
from crewlet.features.landing.checks.machine.acts import CLOCK_ERROR, Act
from crewlet.features.landing.checks.machine.approvals import with_review_approval
from crewlet.features.landing.checks.machine.inputs import Failed, Input, Passed, Stale
from crewlet.features.landing.checks.machine.landing import (
    ENDED_STATES,
    NEVER,
    AskForHelp,
    Hold,
    Landing,
    SetState,
    State,
    Wake,
)
from crewlet.features.landing.checks.machine.pull import Head, Pull
from crewlet.features.landing.checks.machine.reason import (
    AskPerson,
    Facts,
    InstructAgent,
    approval_overrides,
    ruling,
)
from crewlet.features.landing.checks.machine.retries import MAX_CONFLICTS
from crewlet.features.landing.checks.machine.snapshot_rules import (
    head_of,
    pull_of,
    waiting_for_forge,
    waiting_for_person,
    with_head,
    with_missing_approvals,
    with_pull,
)
from crewlet.features.landing.checks.machine.transitions import (
    asking_person,
    carried_over,
    held,
    instructing_agent,
    merged,
    on_item,
    requiring_approval,
    submitted,
    with_act,
    with_check,
    with_consent,
    with_effects,
    with_new_work,
    with_state,
    with_verdict,
    withdrawn,
)
from crewlet.features.landing.checks.machine.verdict import CheckResult

FULLY_READ_STATES: Final[tuple[State, ...]] = ("submitted", "waiting", "declined", "failed")
"""The states in which CI's results are applied. In all others, only the reviews are."""

MAX_HISTORY_ENTRIES: Final = 100
"""How many earlier heads, and how many replaced pull requests, a landing remembers."""

PUSH_DISPLAYED_WITHIN: Final = timedelta(minutes=5)
"""How long a pull request may take to show a push, before a person is asked."""


def after_passed_check(landing: Landing, input: Passed) -> Landing:
    """Decide what follows a passed check with `workspace.forge`: usually a pull request."""
    check_result = input.check_result
    landing = bots.after_answer(landing)
    if landing.has_pull and landing.state != "submitted":
        landing = with_head(landing, queue_entry=None)
    if not landing.is_proposed:
        return with_verdict(
            with_state(landing, "passed"), check_result.with_obstacle(sentences.UNCLAIMED)
        )
    if input.hold is not None and not approval_overrides(landing, input.hold, on_forge=True):
        landing = held(with_check(landing, check_result), input.hold)
        return with_verdict(landing, landing.check or check_result)
    has_open_pull = pull_of(landing).state == "open"
    is_auto = input.consent.mode(input.merge) == "auto"
    if is_auto and not (landing.claimed_states or landing.is_claimed or has_open_pull):
        ruled = ruling(
            landing, Facts(merge=input.merge, check_result=check_result, consent=input.consent)
        )
        if isinstance(ruled, InstructAgent):
            landing = instructing_agent(with_check(landing, check_result), ruled)
            return with_verdict(landing, landing.check or check_result)
        # Ask before opening a pull request. The agent has not called the work finished, so it may
        # be an experiment, which colleagues need not see.
        if isinstance(ruled, AskPerson):
            return asking_person(landing, check_result, ruled)
    if landing.state == "waiting" and landing.check is not None and has_open_pull:
        return with_verdict(landing, check_result.with_obstacle(landing.check.obstacle))
    landing = submitted(with_pull(_request_pull(landing), merge=input.merge))
    has_failed_before = head_of(landing).was_returned
    return with_verdict(
        landing,
        check_result.with_obstacle(
            "This commit has failed on the forge." if has_failed_before else ""
        ),
    )


def with_description(landing: Landing) -> Landing:
    """Keep the agent's answer as the pull request's description, if it has none yet.

    The agent describes the change when it first calls the work finished and the check passes. Its
    later answers tell only of repairs.
    """
    was_opened = pull_of(landing).state in ("open", "closed")
    if landing.description or was_opened or not (landing.is_claimed and landing.answer.strip()):
        return landing
    return replace(
        landing, description=landing.answer, described_in=landing.last_turn.origin.turn_id
    )


def _request_pull(landing: Landing) -> Landing:
    """Note that the work needs a pull request: the closed one again, or after a merge a new one."""
    pull = pull_of(landing)
    if pull.is_followed:
        return landing
    reopened = Pull(
        number=pull.number,
        title=pull.title,
        used_reviews=pull.used_reviews,
        sent_bot_reviews=pull.sent_bot_reviews,
        was_closed=True,
        replaced=pull.replaced,
    )
    return replace(landing, pull=reopened if pull.state == "closed" else Pull())


def without_pull(landing: Landing) -> Landing:
    """Drop the pull request from the landing, and the approval that was given for it.

    That approval relied on CI and reviews, for which a direct push to the base would not wait.
    """
    return replace(landing, pull=None, approval=None if landing.has_pull else landing.approval)


def count_failure(landing: Landing, input: Failed) -> tuple[Landing, Failed]:
    """Count a check that has failed outside a turn, as after a move of the base.

    Return the landing and the failure. In two cases the failure goes to a person, and not to the
    agent: after MAX_CONFLICTS failures, or if a person has pushed the commit and the failure is no
    conflict.
    """
    conflicts = pull_of(landing).conflicts
    if input.fixer != "agent":
        return landing, input
    if conflicts >= MAX_CONFLICTS or (
        head_of(landing).is_foreign and input.check_result.reason != "conflict"
    ):
        return landing, replace(input, fixer="person")
    return with_pull(landing, conflicts=conflicts + 1), input


# -- opening ---------------------------------------------------------------------------


def _attach_item(landing: Landing, input: pull_inputs.Filed) -> Landing:
    """Attach the new item. From now on, the work goes back to the agent in the item's turns."""
    _expect(landing, "submitted")
    origin = on_item(landing.last_turn.origin, input.item.key)
    source = replace(landing.last_turn, origin=origin, conversation=origin.conversation_identity)
    landing = replace(landing, items=(input.item,), last_turn=source)
    if landing.is_claimed or pull_of(landing).merge == "auto":
        return landing
    # Under `ask`, work outside an item gets a pull request without being called finished. If the
    # mode is later changed to `auto`, that work must still wait for a person.
    return replace(requiring_approval(landing, sentences.OPENED_EARLY), claimed_commit=landing.head)


def _record_try_to_open(landing: Landing, input: pull_inputs.Opening) -> Landing:
    """Note a try to open the pull request, before the request is sent to the forge."""
    _expect(landing, "submitted")
    pull = pull_of(landing)
    first = pull.first_try or input.at
    landing = with_pull(_note_replaced(landing), title=input.title)
    return with_pull(landing, number=0, tries=pull.tries + 1, first_try=first, last_try=input.at)


def _record_opened_pull(landing: Landing, input: pull_inputs.Opened) -> Landing:
    if input.pull_request.number != pull_of(landing).number:
        landing = _note_replaced(landing)
    return with_pull(
        landing, state="open", number=input.pull_request.number, url=input.pull_request.url
    )


def _note_replaced(landing: Landing) -> Landing:
    """Add the current pull request's number to `replaced`, because another takes its place."""
    pull = pull_of(landing)
    if not pull.number:
        return landing
    return with_pull(landing, replaced=(*pull.replaced, pull.number)[-MAX_HISTORY_ENTRIES:])


def _resume_reopened_pull(landing: Landing, input: pull_inputs.Reopened) -> Landing:
    """Resume work whose closed pull request is open again.

    If the agent had called the work finished, that counts again, unless the item has a comment or
    an edit that it has not read. An approval does not count again, because the closing has voided
    it.
    """
    _expect(landing, "withdrawn")
    found = input.pull_request
    if found.state != "open" or found.head != landing.head or landing.work.verdict != "passed":
        raise Stale("its pull request is not open with the passed commit")
    is_claimed = pull_of(landing).closed_claim == landing.head and not input.has_unread_updates
    landing = with_pull(landing, state="open", closed_claim="", review_request=None)
    landing = with_head(landing, since=None, green_since=None, queued_since=None)
    if not is_claimed:
        return with_state(landing, "passed")
    items = tuple(replace(item, claimed_state="done") for item in landing.items)
    return submitted(replace(landing, items=items, claimed_commit=landing.head))


def _record_title(landing: Landing, input: pull_inputs.TitleChanged) -> Landing:
    return with_pull(landing, title=input.title) if landing.has_pull else landing


def _record_review_request(landing: Landing, input: pull_inputs.ReviewRequested) -> Landing:
    _expect(landing, *FULLY_READ_STATES)
    return with_pull(landing, review_request=input.request)


def _detach_pull(landing: Landing, input: pull_inputs.PullDetached) -> Landing:
    """Drop the pull request. Work that was left to it needs a new check."""
    landing = without_pull(landing)
    if landing.state not in ("submitted", "waiting"):
        return landing
    return held(landing, Hold("check", "a check with the new `workspace`"))


def _wait_after_forge_error(landing: Landing, input: pull_inputs.Unreachable) -> Landing:
    """Note that the forge has failed, and call off the step that was due."""
    due = pull_of(landing).due
    # The step may fail each time for this branch alone, which must not hold up the queue.
    if due in ("check", "update") or (due == "merge" and input.is_lasting):
        landing = with_head(landing, queue_entry=None)
    wait = waiting_for_person if input.is_lasting else waiting_for_forge
    return with_pull(wait(landing, f"the forge: {input.reason}"), due="")


# -- following -------------------------------------------------------------------------


def needs_full_read(landing: Landing) -> bool:
    """Whether the node reads the pull request's reviews and CI, and not only if it is open."""
    return landing.pull is not None and (landing.state in FULLY_READ_STATES or landing.is_mergeable)


def _apply_snapshot(landing: Landing, input: pull_inputs.PullSnapshot) -> Landing:
    """Apply one read of the pull request, with its CI and reviews."""
    _expect_needs_full_read(landing)
    landing = with_consent(landing, input.consent)
    if input.pull_request.head == landing.head and not input.pull_request.shows(landing.head):
        return _wait_until_head_shown(landing, input)
    # Holds are read only for items that are called finished. So if other work is approved now, a
    # further read must look for holds before the merge.
    if landing.state not in FULLY_READ_STATES or (
        landing.state == "declined" and not landing.is_proposed
    ):
        return _only_reviews(landing, input)
    return queue.after_reading(landing, input)


def _wait_until_head_shown(landing: Landing, snapshot: pull_inputs.PullSnapshot) -> Landing:
    """Wait for the pull request to show its head, and then ask a person to reopen it.

    Gitea keeps showing the old commit of a pull request that its API has reopened.
    """
    since = head_of(landing).since or snapshot.at
    landing = with_pull(with_head(landing, since=since), due="")
    what = f"the pull request to show {snapshot.pull_request.head[:7]}"
    if snapshot.at - since < PUSH_DISPLAYED_WITHIN:
        return waiting_for_forge(landing, what)
    return waiting_for_person(
        with_head(landing, queue_entry=None), f"{what}: close and reopen it on its page"
    )


def _only_reviews(landing: Landing, snapshot: pull_inputs.PullSnapshot) -> Landing:
    """Apply only the reviews, to passed work that is not yet meant to merge by its pull request.

    An approving review then moves it on. If the review is of a commit that the landing does not
    have yet, the node first fetches that commit.
    """
    if snapshot.pull_request.head == landing.head:
        landing = with_review_approval(landing, snapshot, (landing.head, *head_of(landing).earlier))
        return with_pull(with_missing_approvals(landing, snapshot), due="")
    approved = (one.commit for one in snapshot.reviews if one.approves and not one.is_by_agent)
    return with_pull(landing, due="fetch" if snapshot.pull_request.head in approved else "")


def _adopt_fetched_head(landing: Landing, input: pull_inputs.Fetched) -> Landing:
    """Take over a new head: the node's own merge with the base, or else a person's push."""
    _expect_needs_full_read(landing)
    if input.old != landing.head:
        raise Stale(f"the branch is at {landing.head[:7]} now")
    old = head_of(landing)
    commit = input.work.head
    landing = with_pull(landing, compared=input.compared)
    if commit == landing.head:
        return landing
    new = submitted(with_new_work(landing, input.work))
    if commit == old.update:  # the node has pushed this commit to bring in the base
        return _after_base_update(landing, new)
    new = replace(new, why_needs_person=sentences.FOREIGN, foreign_commit=commit)
    return with_head(new, is_foreign=True)


def _after_base_update(landing: Landing, new: Landing) -> Landing:
    """Carry the state over to `new`, whose head is the node's own merge with the base.

    The change is the same, so the claim, the approval and the entry in the queue stay.
    """
    old = head_of(landing)
    head = Head(
        commit=new.head,
        earlier=(*old.earlier, landing.head)[-MAX_HISTORY_ENTRIES:],
        is_foreign=old.is_foreign,
        waiver=old.waiver,
        queue_entry=old.queue_entry and replace(old.queue_entry, undecided_since=None),
    )
    if landing.check is not None and landing.check.tested == new.head:
        new = with_check(new, replace(landing.check, head=new.head))
    kept_review = None if landing.open_review else landing.agent_review
    return with_pull(replace(carried_over(landing, new), agent_review=kept_review), head=head)


def _handle_postponed_merge(landing: Landing, input: pull_inputs.Postponed) -> Landing:
    """Handle a merge that the forge has not carried out at once."""
    _expect(landing, "submitted")
    if input.result.outcome == "rebase":
        return _fail_for_rebase_conflict(
            landing, agent_can_fix=input.snapshot is not None and input.snapshot.retries > 0
        )
    return queue.after_postponing(landing, input)


def _fail_for_rebase_conflict(landing: Landing, *, agent_can_fix: bool) -> Landing:
    """Fail work that the forge cannot rebase, and send it to the agent or a person.

    The node's own check cannot find this, because it tests a merge and not a rebase.
    """
    head = head_of(landing)
    conflicts = pull_of(landing).conflicts
    commit = landing.head[:7]
    text = f"The forge merges by a rebase, and {commit} then has a conflict with {landing.base}."
    found = CheckResult(
        verdict="failed", head=landing.head, text=text, reason="conflict", on_forge=True
    )
    landing = with_effects(
        with_state(landing, "failed"), *(SetState(key, "doing") for key in landing.claimed_states)
    )
    landing = with_pull(
        with_head(with_verdict(landing, found), was_returned=True), due="", is_rebased=True
    )
    # `was_returned`: the agent has had this commit back before. `is_foreign`: it did not push it.
    if head.was_returned or head.is_foreign or conflicts >= MAX_CONFLICTS or not agent_can_fix:
        return with_effects(replace(landing, fixer="person"), AskForHelp())
    return with_effects(with_pull(replace(landing, fixer="agent"), conflicts=conflicts + 1), Wake())


def _record_close_or_merge(landing: Landing, input: pull_inputs.Ended) -> Landing:
    """Record that the pull request was closed or merged, by the node or by a person."""
    found = input.pull_request
    if found.state == "closed":
        is_done = (
            landing.state in ("submitted", "waiting")
            and "review" not in landing.claimed_states.values()
        )
        landing = with_pull(
            landing, state="closed", closed_claim=landing.claimed_commit if is_done else ""
        )
        if closed_at := _closed_at(landing, input):
            landing = with_act(landing, Act(effect="stop", by="", at=closed_at))
        return landing if landing.state in ENDED_STATES else withdrawn(landing)
    check = landing.check
    if input.late_commit and check is not None and not landing.last_turn.verdict:
        # The turn's answer may not be on the forge yet, and is not about this merge.
        landing = replace(landing, last_turn=replace(landing.last_turn, verdict=check.text))
    if check is None or check.head != found.head:
        text = f"Not checked: the node has no verdict on {found.head[:7]}."
        # The merged commit may have had a verdict, which that of the late commit has replaced.
        if input.late_commit and input.late_commit == landing.head:
            text = f"The pull request ended at {found.head[:7]}."
        check = CheckResult(verdict="passed", head=found.head, text=text, skipped=True)
    check = check.merged(found.base, found.merge)
    if found.merged_by and input.by_node is None:
        check = check.with_sentence(f"The account {found.merged_by} merged it.")
    if input.by_node and head_of(landing).waiver:
        check = check.with_sentence("A person has waived CI.")
    landing = replace(
        landing,
        reason=landing.reason if input.by_node or head_of(landing).queued_since else "",
        work=input.work or replace(landing.work, head=found.head),
        late_commit=input.late_commit,
        items=tuple(replace(item, claimed_state="done") for item in landing.items),
    )
    return merged(landing, replace(check.with_sentence(input.note), reason=""), in_turn=False)


def _closed_at(landing: Landing, input: pull_inputs.Ended) -> datetime | None:
    """Return the time to store as the refusal, for a pull request that was closed.

    It is no earlier than any approval so far, including one that the node has not read yet. So none
    of those can merge the work after a reopening.
    """
    approved_at = landing.approval.at if landing.approval else None
    noticed_at = max(input.at - CLOCK_ERROR, landing.opened_at or NEVER) if input.at else None
    return max(filter(None, (landing.refused_at, approved_at, noticed_at)), default=None)


def _expect_needs_full_read(landing: Landing) -> None:
    if not needs_full_read(landing):
        raise Stale(f"the work is {landing.state}")


def _expect(landing: Landing, *states: State) -> None:
    """Raise Stale unless the landing has a pull request and one of these states."""
    if landing.state not in states or landing.pull is None:
        raise Stale(f"the work is {landing.state}")


RULES: Final[dict[type[Input], Callable[[Landing, Any], Landing]]] = {
    pull_inputs.Filed: _attach_item,
    pull_inputs.Opening: _record_try_to_open,
    pull_inputs.Opened: _record_opened_pull,
    pull_inputs.Reopened: _resume_reopened_pull,
    pull_inputs.TitleChanged: _record_title,
    pull_inputs.ReviewRequested: _record_review_request,
    pull_inputs.PullSnapshot: _apply_snapshot,
    pull_inputs.Fetched: _adopt_fetched_head,
    pull_inputs.Postponed: _handle_postponed_merge,
    pull_inputs.Dequeued: queue.after_dequeuing,
    pull_inputs.Ended: _record_close_or_merge,
    pull_inputs.Unreachable: _wait_after_forge_error,
    pull_inputs.PullDetached: _detach_pull,
}
