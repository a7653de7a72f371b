"""The rules for work that is merged through a pull request: opening, following and ending it.

Each function takes the branch's `Landing` and one input of pull_inputs.py, and returns the new one.
No I/O.

Such work is `submitted` where other work would be `approved`. The node pushes only approved work to
the base, so it never goes around the pull request.
"""

from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any, Final

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import bots, pull_inputs, queue, sentences
from crewlet.features.landing.checks.machine.acts import CLOCK_ERROR, Act
from crewlet.features.landing.checks.machine.approvals import with_reviews
from crewlet.features.landing.checks.machine.inputs import Failed, Input, Passed, Stale
from crewlet.features.landing.checks.machine.landing import (
    ENDED,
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
    outranks,
    ruling,
)
from crewlet.features.landing.checks.machine.retries import MAX_CONFLICTS
from crewlet.features.landing.checks.machine.snapshot import (
    head_of,
    pull_of,
    waiting_for_forge,
    waiting_for_person,
    with_head,
    with_needs,
    with_pull,
)
from crewlet.features.landing.checks.machine.transitions import (
    asking,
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
from crewlet.features.landing.checks.machine.verdict import Finding

FULLY_READ_STATES: Final[tuple[State, ...]] = ("submitted", "waiting", "declined", "failed")
"""The states in which all of a read of the forge counts, such as CI. In others, only reviews do."""

MAX_EARLIER: Final = 100
"""How many earlier heads, and how many replaced pull requests, a landing remembers."""

SHOWN_WITHIN: Final = timedelta(minutes=5)
"""How long a pull request may take to show a push, before a person is asked."""


def passed(landing: Landing, input: Passed) -> Landing:
    """Decide what follows a passed check with `workspace.forge`: usually a pull request."""
    check_result = input.found
    landing = bots.after_answer(landing)
    if landing.has_pull and landing.state != "submitted":
        landing = with_head(landing, queue_entry=None)
    if not landing.is_offered:
        return with_verdict(
            with_state(landing, "passed"), check_result.held_by(sentences.UNCLAIMED)
        )
    if input.hold is not None and not outranks(landing, input.hold, on_forge=True):
        landing = held(with_check(landing, check_result), input.hold)
        return with_verdict(landing, landing.check or check_result)
    is_shown = pull_of(landing).state == "open"
    is_auto = input.consent.mode(input.merge) == "auto"
    if is_auto and not (landing.claims or landing.is_claimed or is_shown):
        ruled = ruling(landing, Facts(merge=input.merge, found=check_result, consent=input.consent))
        if isinstance(ruled, InstructAgent):
            landing = instructing_agent(with_check(landing, check_result), ruled)
            return with_verdict(landing, landing.check or check_result)
        if isinstance(ruled, AskPerson):  # it may be an experiment, which colleagues need not see
            return asking(landing, check_result, ruled)
    if landing.state == "waiting" and landing.check is not None and is_shown:
        return with_verdict(landing, check_result.held_by(landing.check.obstacle))
    landing = submitted(with_pull(_request_pull(landing), merge=input.merge))
    is_unmended = head_of(landing).was_returned
    return with_verdict(
        landing, check_result.held_by("This commit has failed on the forge." if is_unmended else "")
    )


def described(landing: Landing) -> Landing:
    """Keep the agent's answer as the pull request's description, if it has none yet.

    The answer with the first claim that passes describes the change. Later ones tell only of
    repairs.
    """
    was_opened = pull_of(landing).state in ("open", "closed")
    if landing.description or was_opened or not (landing.is_claimed and landing.answer.strip()):
        return landing
    return replace(landing, description=landing.answer, described_in=landing.source.origin.turn_id)


def _request_pull(landing: Landing) -> Landing:
    """Note that the work needs a pull request: the closed one again, or after a merge a new one."""
    pull = pull_of(landing)
    if pull.is_followed:
        return landing
    reopened = Pull(
        number=pull.number,
        title=pull.title,
        used_reviews=pull.used_reviews,
        heard=pull.heard,
        was_closed=True,
        replaced=pull.replaced,
    )
    return replace(landing, pull=reopened if pull.state == "closed" else Pull())


def without_pull(landing: Landing) -> Landing:
    """Drop the pull request from the landing, and the yes that was given for it.

    That yes relied on CI and reviews, for which a direct push to the base would not wait.
    """
    return replace(landing, pull=None, yes=None if landing.has_pull else landing.yes)


def counted_failure(landing: Landing, input: Failed) -> tuple[Landing, Failed]:
    """Count a check that has failed outside a turn, as after a move of the base.

    Return the landing and the failure. That goes to a person in place of the agent after
    MAX_CONFLICTS, or if a person has pushed the commit and the failure is no conflict.
    """
    conflicts = pull_of(landing).conflicts
    if input.mender != "agent":
        return landing, input
    if conflicts >= MAX_CONFLICTS or (
        head_of(landing).is_foreign and input.found.reason != "conflict"
    ):
        return landing, replace(input, mender="person")
    return with_pull(landing, conflicts=conflicts + 1), input


# -- opening ---------------------------------------------------------------------------


def _filed(landing: Landing, input: pull_inputs.Filed) -> Landing:
    """Attach the new item. From now on, the work goes back to the agent in the item's turns."""
    _expect(landing, "submitted")
    origin = on_item(landing.source.origin, input.item.key)
    source = replace(landing.source, origin=origin, conversation=origin.conversation_identity)
    landing = replace(landing, items=(input.item,), source=source)
    if landing.is_claimed or pull_of(landing).merge == "auto":
        return landing
    # Under `ask`, work outside an item gets a pull request without being called finished. If the
    # mode is later changed to `auto`, that work must still wait for a person.
    return replace(requiring_approval(landing, sentences.OPENED_EARLY), claim=landing.head)


def _opening(landing: Landing, input: pull_inputs.Opening) -> Landing:
    """Note a try to open the pull request, before the request is sent to the forge."""
    _expect(landing, "submitted")
    pull = pull_of(landing)
    first = pull.first_try or input.at
    landing = with_pull(_note_replaced(landing), title=input.title)
    return with_pull(landing, number=0, tries=pull.tries + 1, first_try=first, last_try=input.at)


def _opened(landing: Landing, input: pull_inputs.Opened) -> Landing:
    if input.found.number != pull_of(landing).number:
        landing = _note_replaced(landing)
    return with_pull(landing, state="open", number=input.found.number, url=input.found.url)


def _note_replaced(landing: Landing) -> Landing:
    """Add the current pull request's number to `replaced`, because another takes its place."""
    pull = pull_of(landing)
    if not pull.number:
        return landing
    return with_pull(landing, replaced=(*pull.replaced, pull.number)[-MAX_EARLIER:])


def _reopened(landing: Landing, input: pull_inputs.Reopened) -> Landing:
    """Resume work whose closed pull request is open again.

    Its claim counts again, unless the item has news for the agent. A yes does not: the closing has
    ended it.
    """
    _expect(landing, "withdrawn")
    found = input.found
    if found.state != "open" or found.head != landing.head or landing.work.verdict != "passed":
        raise Stale("its pull request is not open with the passed commit")
    is_claimed = pull_of(landing).closed_claim == landing.head and not input.has_news
    landing = with_pull(landing, state="open", closed_claim="", review_request=None)
    landing = with_head(landing, since=None, green_since=None, queued_since=None)
    if not is_claimed:
        return with_state(landing, "passed")
    items = tuple(replace(item, claim="done") for item in landing.items)
    return submitted(replace(landing, items=items, claim=landing.head))


def _titled(landing: Landing, input: pull_inputs.Titled) -> Landing:
    return with_pull(landing, title=input.title) if landing.has_pull else landing


def _requested(landing: Landing, input: pull_inputs.Requested) -> Landing:
    _expect(landing, *FULLY_READ_STATES)
    return with_pull(landing, review_request=input.request)


def _forge_removed(landing: Landing, input: pull_inputs.Left) -> Landing:
    """Drop the pull request. Work that was left to it needs a new check."""
    landing = without_pull(landing)
    if landing.state not in ("submitted", "waiting"):
        return landing
    return held(landing, Hold("check", "a check with the new `workspace`"))


def _unreachable(landing: Landing, input: pull_inputs.Unreachable) -> Landing:
    """Note that the forge has failed, and call off the step that was due."""
    due = pull_of(landing).due
    # The step may fail each time for this branch alone, which must not hold up the queue.
    if due in ("check", "update") or (due == "merge" and input.is_lasting):
        landing = with_head(landing, queue_entry=None)
    wait = waiting_for_person if input.is_lasting else waiting_for_forge
    return with_pull(wait(landing, f"the forge: {input.reason}"), due="")


# -- following -------------------------------------------------------------------------


def is_read(landing: Landing) -> bool:
    """Whether the node reads the pull request's reviews and CI, and not only if it is open."""
    return landing.pull is not None and (landing.state in FULLY_READ_STATES or landing.is_mergeable)


def _snapshot_read(landing: Landing, input: pull_inputs.PullSnapshot) -> Landing:
    """Apply one read of the pull request, with its CI and reviews."""
    _expect_read(landing)
    landing = with_consent(landing, input.consent)
    if input.found.head == landing.head and not input.found.shows(landing.head):
        return _wait_until_head_shown(landing, input)
    # Only a claimed item has holds, so a yes to unclaimed work needs a further read.
    if landing.state not in FULLY_READ_STATES or (
        landing.state == "declined" and not landing.is_offered
    ):
        return _only_reviews(landing, input)
    return queue.after_reading(landing, input)


def _wait_until_head_shown(landing: Landing, seen: pull_inputs.PullSnapshot) -> Landing:
    """Wait for the pull request to show its head, and then ask a person to reopen it.

    Gitea keeps showing the old commit of a pull request that its API has reopened.
    """
    since = head_of(landing).since or seen.at
    landing = with_pull(with_head(landing, since=since), due="")
    what = f"the pull request to show {seen.found.head[:7]}"
    if seen.at - since < SHOWN_WITHIN:
        return waiting_for_forge(landing, what)
    return waiting_for_person(
        with_head(landing, queue_entry=None), f"{what}: close and reopen it on its page"
    )


def _only_reviews(landing: Landing, seen: pull_inputs.PullSnapshot) -> Landing:
    """Apply only the reviews, to passed work that is not yet meant to merge by its pull request.

    An approval then moves it on. One for a commit that the landing lacks makes the node fetch that.
    """
    if seen.found.head == landing.head:
        landing = with_reviews(landing, seen, (landing.head, *head_of(landing).earlier))
        return with_pull(with_needs(landing, seen), due="")
    approved = (one.commit for one in seen.reviews if one.approves and not one.is_agents)
    return with_pull(landing, due="fetch" if seen.found.head in approved else "")


def _fetched(landing: Landing, input: pull_inputs.Fetched) -> Landing:
    """Take over a new head: the node's own merge with the base, or else a person's push."""
    _expect_read(landing)
    if input.old != landing.head:
        raise Stale(f"the branch is at {landing.head[:7]} now")
    old = head_of(landing)
    commit = input.work.head
    landing = with_pull(landing, compared=input.compared)
    if commit == landing.head:
        return landing
    new = submitted(with_new_work(landing, input.work))
    if commit == old.update:
        return _updated(landing, new)
    new = replace(new, needs_person=sentences.FOREIGN, foreign=commit)
    return with_head(new, is_foreign=True)


def _updated(landing: Landing, new: Landing) -> Landing:
    """Carry the state over to `new`, whose head is the node's own merge with the base.

    The change is the same, so the claim, the yes and the entry in the queue stay.
    """
    old = head_of(landing)
    head = Head(
        commit=new.head,
        earlier=(*old.earlier, landing.head)[-MAX_EARLIER:],
        is_foreign=old.is_foreign,
        waiver=old.waiver,
        queue_entry=old.queue_entry and replace(old.queue_entry, undecided_since=None),
    )
    if landing.check is not None and landing.check.tested == new.head:
        new = with_check(new, replace(landing.check, head=new.head))
    opinion = None if landing.open_review else landing.opinion
    return with_pull(replace(carried_over(landing, new), opinion=opinion), head=head)


def _postponed(landing: Landing, input: pull_inputs.Postponed) -> Landing:
    """Handle a merge that the forge has not carried out at once."""
    _expect(landing, "submitted")
    if input.result.outcome == "rebase":
        return _not_rebased(landing, can_mend=input.seen is not None and input.seen.retries > 0)
    return queue.after_postponing(landing, input)


def _not_rebased(landing: Landing, *, can_mend: bool) -> Landing:
    """Fail work that the forge cannot rebase, and send it to the agent or a person.

    The node's own check cannot find this, because it tests a merge and not a rebase.
    """
    head = head_of(landing)
    conflicts = pull_of(landing).conflicts
    commit = landing.head[:7]
    text = f"The forge merges by a rebase, and {commit} then has a conflict with {landing.base}."
    found = Finding(
        verdict="failed", head=landing.head, text=text, reason="conflict", on_forge=True
    )
    landing = with_effects(
        with_state(landing, "failed"), *(SetState(key, "doing") for key in landing.claims)
    )
    landing = with_pull(
        with_head(with_verdict(landing, found), was_returned=True), due="", is_rebased=True
    )
    # `was_returned`: the agent has had this commit back before. `is_foreign`: it did not push it.
    if head.was_returned or head.is_foreign or conflicts >= MAX_CONFLICTS or not can_mend:
        return with_effects(replace(landing, mender="person"), AskForHelp())
    return with_effects(
        with_pull(replace(landing, mender="agent"), conflicts=conflicts + 1), Wake()
    )


def _ended(landing: Landing, input: pull_inputs.Ended) -> Landing:
    """Record that the pull request was closed or merged, by the node or by a person."""
    found = input.found
    if found.state == "closed":
        is_done = (
            landing.state in ("submitted", "waiting") and "review" not in landing.claims.values()
        )
        landing = with_pull(landing, state="closed", closed_claim=landing.claim if is_done else "")
        if closed_at := _closed_at(landing, input):
            landing = with_act(landing, Act(effect="stop", by="", at=closed_at))
        return landing if landing.state in ENDED else withdrawn(landing)
    check = landing.check
    if input.late and check is not None and not landing.source.verdict:
        # The turn's answer may not be on the forge yet, and is not about this merge.
        landing = replace(landing, source=replace(landing.source, verdict=check.text))
    if check is None or check.head != found.head:
        text = f"Not checked: the node has no verdict on {found.head[:7]}."
        # The merged commit may have had a verdict, which that of the late commit has replaced.
        if input.late and input.late == landing.head:
            text = f"The pull request ended at {found.head[:7]}."
        check = Finding(verdict="passed", head=found.head, text=text, skipped=True)
    check = check.merged(found.base, found.merge)
    if found.merged_by and input.by_node is None:
        check = check.adding(f"The account {found.merged_by} merged it.")
    if input.by_node and head_of(landing).waiver:
        check = check.adding("A person has waived CI.")
    landing = replace(
        landing,
        reason=landing.reason if input.by_node or head_of(landing).queued_since else "",
        work=input.work or replace(landing.work, head=found.head),
        late=input.late,
        items=tuple(replace(item, claim="done") for item in landing.items),
    )
    return merged(landing, replace(check.adding(input.note), reason=""), in_turn=False)


def _closed_at(landing: Landing, input: pull_inputs.Ended) -> datetime | None:
    """Return the time to store as the refusal, for a pull request that was closed.

    It is no earlier than any approval so far, including one that the node has not read yet. So none
    of those can merge the work after a reopening.
    """
    approved_at = landing.yes.at if landing.yes else None
    noticed_at = max(input.at - CLOCK_ERROR, landing.opened_at or NEVER) if input.at else None
    return max(filter(None, (landing.refused_at, approved_at, noticed_at)), default=None)


def _expect_read(landing: Landing) -> None:
    if not is_read(landing):
        raise Stale(f"the work is {landing.state}")


def _expect(landing: Landing, *states: State) -> None:
    """Raise Stale unless the landing has a pull request and one of these states."""
    if landing.state not in states or landing.pull is None:
        raise Stale(f"the work is {landing.state}")


RULES: Final[dict[type[Input], Callable[[Landing, Any], Landing]]] = {
    pull_inputs.Filed: _filed,
    pull_inputs.Opening: _opening,
    pull_inputs.Opened: _opened,
    pull_inputs.Reopened: _reopened,
    pull_inputs.Titled: _titled,
    pull_inputs.Requested: _requested,
    pull_inputs.PullSnapshot: _snapshot_read,
    pull_inputs.Fetched: _fetched,
    pull_inputs.Postponed: _postponed,
    pull_inputs.Dequeued: queue.after_dequeuing,
    pull_inputs.Ended: _ended,
    pull_inputs.Unreachable: _unreachable,
    pull_inputs.Left: _forge_removed,
}
