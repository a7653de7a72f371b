"""The rules for work that is merged through a pull request: opening, following and ending it.

Each function takes the branch's stored state (its landing) and one input of pull_inputs.py, and
returns the new state. No I/O.

Such work is `submitted` where other work would be `approved`. The node pushes only approved work to
the base, so it never goes around the pull request.

The verbs below, from transitions.py, each return a changed row: `entered` a state, `judged` with a
verdict to report, `held` for a reason, and `owing` effects that the node must still carry out.
"""

from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Any, Final

from msgspec.structs import replace

from crewlet.events.bodies import WorkItem
from crewlet.features.landing.checks.machine import bots, pull_inputs, queue, sentences
from crewlet.features.landing.checks.machine.acts import CLOCK_ERROR, Act
from crewlet.features.landing.checks.machine.approvals import with_reviews
from crewlet.features.landing.checks.machine.inputs import Failed, Input, Passed, Stale
from crewlet.features.landing.checks.machine.pull import Head, Pull
from crewlet.features.landing.checks.machine.reason import Facts, Offer, Tell, outranks, ruling
from crewlet.features.landing.checks.machine.retries import MAX_CONFLICTS
from crewlet.features.landing.checks.machine.row import (
    ENDED,
    NEVER,
    AskForHelp,
    Hold,
    Landing,
    SetState,
    State,
    Wake,
)
from crewlet.features.landing.checks.machine.snapshot import (
    for_forge,
    for_person,
    head_of,
    pull_of,
    with_head,
    with_needs,
    with_pull,
)
from crewlet.features.landing.checks.machine.transitions import (
    asking,
    carried_over,
    doubted,
    entered,
    held,
    judged,
    merged,
    owing,
    submitted,
    telling,
    with_act,
    with_check,
    with_consent,
    with_new_work,
    withdrawn,
)
from crewlet.features.landing.checks.machine.verdict import Finding
from crewlet.sources.native import TRACKER

JUDGED: Final[tuple[State, ...]] = ("submitted", "waiting", "declined", "failed")
"""The states in which all of a read of the forge counts, such as CI. In others, only reviews do."""

MAX_EARLIER: Final = 100
"""How many earlier heads, and how many replaced pull requests, a row remembers."""

SHOWN_WITHIN: Final = timedelta(minutes=5)
"""How long a pull request may take to show a push, before a person is asked."""


def passed(row: Landing, given: Passed) -> Landing:
    """Decide what follows a passed check with `workspace.forge`: usually a pull request."""
    found = given.found
    row = bots.after_answer(row)
    if row.has_pull and row.state != "submitted":
        row = with_head(row, place=None)
    if not row.is_offered:
        return judged(entered(row, "passed"), found.held_by(sentences.UNCLAIMED))
    if given.hold is not None and not outranks(row, given.hold, on_forge=True):
        row = held(with_check(row, found), given.hold)
        return judged(row, row.check or found)
    is_shown = pull_of(row).state == "open"
    is_auto = given.consent.mode(given.merge) == "auto"
    if is_auto and not (row.claims or row.is_claimed or is_shown):
        ruled = ruling(row, Facts(merge=given.merge, found=found, consent=given.consent))
        if isinstance(ruled, Tell):
            row = telling(with_check(row, found), ruled)
            return judged(row, row.check or found)
        if isinstance(ruled, Offer):  # it may be an experiment, which colleagues need not see
            return asking(row, found, ruled)
    if row.state == "waiting" and row.check is not None and is_shown:
        return judged(row, found.held_by(row.check.obstacle))
    row = submitted(with_pull(_wanting_pull(row), merge=given.merge))
    is_unmended = head_of(row).was_returned
    return judged(row, found.held_by("This commit has failed on the forge." if is_unmended else ""))


def described(row: Landing) -> Landing:
    """Keep the agent's answer as the pull request's description, if it has none yet.

    The answer with the first claim that passes describes the change. Later ones tell only of
    repairs.
    """
    was_opened = pull_of(row).state in ("open", "closed")
    if row.description or was_opened or not (row.is_claimed and row.answer.strip()):
        return row
    return replace(row, description=row.answer, described_in=row.source.origin.turn_id)


def _wanting_pull(row: Landing) -> Landing:
    """Note that the work needs a pull request: the closed one again, or after a merge a new one."""
    pull = pull_of(row)
    if pull.is_followed:
        return row
    reopened = Pull(
        number=pull.number,
        title=pull.title,
        used_reviews=pull.used_reviews,
        heard=pull.heard,
        was_closed=True,
        replaced=pull.replaced,
    )
    return replace(row, pull=reopened if pull.state == "closed" else Pull())


def without_pull(row: Landing) -> Landing:
    """Drop the pull request from the row, and the yes that was given for it.

    That yes relied on CI and reviews, for which a direct push to the base would not wait.
    """
    return replace(row, pull=None, yes=None if row.has_pull else row.yes)


def counted_failure(row: Landing, given: Failed) -> tuple[Landing, Failed]:
    """Count a check that has failed outside a turn, as after a move of the base.

    Return the row and the failure. That goes to a person in place of the agent after MAX_CONFLICTS,
    or if a person has pushed the commit and the failure is no conflict.
    """
    conflicts = pull_of(row).conflicts
    if given.mender != "agent":
        return row, given
    if conflicts >= MAX_CONFLICTS or (head_of(row).is_foreign and given.found.reason != "conflict"):
        return row, replace(given, mender="person")
    return with_pull(row, conflicts=conflicts + 1), given


# -- opening ---------------------------------------------------------------------------


def _filed(row: Landing, given: pull_inputs.Filed) -> Landing:
    """Attach the new item. From now on, the work goes back to the agent in the item's turns."""
    _expect(row, "submitted")
    conversation = f"{TRACKER}:{given.item.key}"
    origin = replace(
        row.source.origin,
        partition_key=conversation,
        conversation_identity=conversation,
        work_item=WorkItem(backend=TRACKER, id=given.item.key),
    )
    source = replace(row.source, origin=origin, conversation=conversation)
    row = replace(row, items=(given.item,), source=source)
    if row.is_claimed or pull_of(row).merge == "auto":
        return row
    # Under `ask`, work outside an item gets a pull request without being called finished. If the
    # mode is later changed to `auto`, that work must still wait for a person.
    return replace(doubted(row, sentences.OPENED_EARLY), claim=row.head)


def _opening(row: Landing, given: pull_inputs.Opening) -> Landing:
    """Note a try to open the pull request, before the request is sent to the forge."""
    _expect(row, "submitted")
    pull = pull_of(row)
    first = pull.first_try or given.at
    row = with_pull(_replacing(row), title=given.title)
    return with_pull(row, number=0, tries=pull.tries + 1, first_try=first, last_try=given.at)


def _opened(row: Landing, given: pull_inputs.Opened) -> Landing:
    if given.found.number != pull_of(row).number:
        row = _replacing(row)
    return with_pull(row, state="open", number=given.found.number, url=given.found.url)


def _replacing(row: Landing) -> Landing:
    """Add the current pull request's number to `replaced`, because another takes its place."""
    pull = pull_of(row)
    if not pull.number:
        return row
    return with_pull(row, replaced=(*pull.replaced, pull.number)[-MAX_EARLIER:])


def _reopened(row: Landing, given: pull_inputs.Reopened) -> Landing:
    """Resume work whose closed pull request is open again.

    Its claim counts again, unless the item has news for the agent. A yes does not: the closing has
    ended it.
    """
    _expect(row, "withdrawn")
    found = given.found
    if found.state != "open" or found.head != row.head or row.work.verdict != "passed":
        raise Stale("its pull request is not open with the passed commit")
    is_claimed = pull_of(row).closed_claim == row.head and not given.has_news
    row = with_pull(row, state="open", closed_claim="", review_request=None)
    row = with_head(row, since=None, green_since=None, queued_since=None)
    if not is_claimed:
        return entered(row, "passed")
    items = tuple(replace(item, claim="done") for item in row.items)
    return submitted(replace(row, items=items, claim=row.head))


def _titled(row: Landing, given: pull_inputs.Titled) -> Landing:
    return with_pull(row, title=given.title) if row.has_pull else row


def _requested(row: Landing, given: pull_inputs.Requested) -> Landing:
    _expect(row, *JUDGED)
    return with_pull(row, review_request=given.request)


def _left(row: Landing, given: pull_inputs.Left) -> Landing:
    """Drop the pull request. Work that was left to it needs a new check."""
    row = without_pull(row)
    if row.state not in ("submitted", "waiting"):
        return row
    return held(row, Hold("check", "a check with the new `workspace`"))


def _unreachable(row: Landing, given: pull_inputs.Unreachable) -> Landing:
    """Note that the forge has failed, and call off the step that was due."""
    due = pull_of(row).due
    # The step may fail each time for this branch alone, which must not hold up the queue.
    if due in ("check", "update") or (due == "merge" and given.is_lasting):
        row = with_head(row, place=None)
    wait = for_person if given.is_lasting else for_forge
    return with_pull(wait(row, f"the forge: {given.reason}"), due="")


# -- following -------------------------------------------------------------------------


def is_read(row: Landing) -> bool:
    """Whether the node reads the pull request's reviews and CI, and not only if it is open."""
    return row.pull is not None and (row.state in JUDGED or row.is_mergeable)


def _seen(row: Landing, given: pull_inputs.Seen) -> Landing:
    """Apply one read of the pull request, with its CI and reviews."""
    _expect_read(row)
    row = with_consent(row, given.consent)
    if given.found.head == row.head and not given.found.shows(row.head):
        return _not_shown(row, given)
    # Only a claimed item has holds, so a yes to unclaimed work needs a further read.
    if row.state not in JUDGED or (row.state == "declined" and not row.is_offered):
        return _only_reviews(row, given)
    return queue.after_reading(row, given)


def _not_shown(row: Landing, seen: pull_inputs.Seen) -> Landing:
    """Wait for the pull request to show its head, and then ask a person to reopen it.

    Gitea keeps showing the old commit of a pull request that its API has reopened.
    """
    since = head_of(row).since or seen.at
    row = with_pull(with_head(row, since=since), due="")
    what = f"the pull request to show {seen.found.head[:7]}"
    if seen.at - since < SHOWN_WITHIN:
        return for_forge(row, what)
    return for_person(with_head(row, place=None), f"{what}: close and reopen it on its page")


def _only_reviews(row: Landing, seen: pull_inputs.Seen) -> Landing:
    """Apply only the reviews, to passed work that is not yet meant to merge by its pull request.

    An approval then moves it on. One for a commit that the row lacks makes the node fetch that.
    """
    if seen.found.head == row.head:
        row = with_reviews(row, seen, (row.head, *head_of(row).earlier))
        return with_pull(with_needs(row, seen), due="")
    approved = (one.commit for one in seen.reviews if one.approves and not one.is_agents)
    return with_pull(row, due="fetch" if seen.found.head in approved else "")


def _fetched(row: Landing, given: pull_inputs.Fetched) -> Landing:
    """Take over a new head: the node's own merge with the base, or else a person's push."""
    _expect_read(row)
    if given.old != row.head:
        raise Stale(f"the branch is at {row.head[:7]} now")
    old = head_of(row)
    commit = given.work.head
    row = with_pull(row, compared=given.compared)
    if commit == row.head:
        return row
    new = submitted(with_new_work(row, given.work))
    if commit == old.update:
        return _updated(row, new)
    new = replace(new, needs_person=sentences.FOREIGN, foreign=commit)
    return with_head(new, is_foreign=True)


def _updated(row: Landing, new: Landing) -> Landing:
    """Carry the state over to `new`, whose head is the node's own merge with the base.

    The change is the same, so the claim, the yes and the place in the queue stay.
    """
    old = head_of(row)
    head = Head(
        commit=new.head,
        earlier=(*old.earlier, row.head)[-MAX_EARLIER:],
        is_foreign=old.is_foreign,
        waiver=old.waiver,
        place=old.place and replace(old.place, undecided_since=None),
    )
    if row.check is not None and row.check.tested == new.head:
        new = with_check(new, replace(row.check, head=new.head))
    opinion = None if row.open_review else row.opinion
    return with_pull(replace(carried_over(row, new), opinion=opinion), head=head)


def _postponed(row: Landing, given: pull_inputs.Postponed) -> Landing:
    """Handle a merge that the forge has not carried out at once."""
    _expect(row, "submitted")
    if given.result.outcome == "rebase":
        return _not_rebased(row, can_mend=given.seen is not None and given.seen.retries > 0)
    return queue.after_postponing(row, given)


def _not_rebased(row: Landing, *, can_mend: bool) -> Landing:
    """Fail work that the forge cannot rebase, and send it to the agent or a person.

    The node's own check cannot find this, because it tests a merge and not a rebase.
    """
    head = head_of(row)
    conflicts = pull_of(row).conflicts
    text = f"The forge merges by a rebase, and {row.head[:7]} then has a conflict with {row.base}."
    found = Finding(verdict="failed", head=row.head, text=text, reason="conflict", on_forge=True)
    row = owing(entered(row, "failed"), *(SetState(key, "doing") for key in row.claims))
    row = with_pull(with_head(judged(row, found), was_returned=True), due="", is_rebased=True)
    # `was_returned`: the agent has had this commit back before. `is_foreign`: it did not push it.
    if head.was_returned or head.is_foreign or conflicts >= MAX_CONFLICTS or not can_mend:
        return owing(replace(row, mender="person"), AskForHelp())
    return owing(with_pull(replace(row, mender="agent"), conflicts=conflicts + 1), Wake())


def _ended(row: Landing, given: pull_inputs.Ended) -> Landing:
    """Record that the pull request was closed or merged, by the node or by a person."""
    found = given.found
    if found.state == "closed":
        is_done = row.state in ("submitted", "waiting") and "review" not in row.claims.values()
        row = with_pull(row, state="closed", closed_claim=row.claim if is_done else "")
        if closed_at := _closed_at(row, given):
            row = with_act(row, Act(effect="stop", by="", at=closed_at))
        return row if row.state in ENDED else withdrawn(row)
    check = row.check
    if given.late and check is not None and not row.source.verdict:
        # The turn's answer may not be on the forge yet, and is not about this merge.
        row = replace(row, source=replace(row.source, verdict=check.text))
    if check is None or check.head != found.head:
        text = f"Not checked: the node has no verdict on {found.head[:7]}."
        # The merged commit may have had a verdict, which that of the late commit has replaced.
        if given.late and given.late == row.head:
            text = f"The pull request ended at {found.head[:7]}."
        check = Finding(verdict="passed", head=found.head, text=text, skipped=True)
    check = check.merged(found.base, found.merge)
    if found.merged_by and given.by_node is None:
        check = check.adding(f"The account {found.merged_by} merged it.")
    if given.by_node and head_of(row).waiver:
        check = check.adding("A person has waived CI.")
    row = replace(
        row,
        reason=row.reason if given.by_node or head_of(row).queued_since else "",
        work=given.work or replace(row.work, head=found.head),
        late=given.late,
        items=tuple(replace(item, claim="done") for item in row.items),
    )
    return merged(row, replace(check.adding(given.note), reason=""), in_turn=False)


def _closed_at(row: Landing, given: pull_inputs.Ended) -> datetime | None:
    """Return the time to store as the refusal, for a pull request that was closed.

    It is no earlier than any approval so far, including one that the node has not read yet. So none
    of those can merge the work after a reopening.
    """
    approved_at = row.yes.at if row.yes else None
    noticed_at = max(given.at - CLOCK_ERROR, row.opened_at or NEVER) if given.at else None
    return max(filter(None, (row.refused_at, approved_at, noticed_at)), default=None)


def _expect_read(row: Landing) -> None:
    if not is_read(row):
        raise Stale(f"the work is {row.state}")


def _expect(row: Landing, *states: State) -> None:
    """Raise Stale unless the row has a pull request and one of these states."""
    if row.state not in states or row.pull is None:
        raise Stale(f"the work is {row.state}")


RULES: Final[dict[type[Input], Callable[[Landing, Any], Landing]]] = {
    pull_inputs.Filed: _filed,
    pull_inputs.Opening: _opening,
    pull_inputs.Opened: _opened,
    pull_inputs.Reopened: _reopened,
    pull_inputs.Titled: _titled,
    pull_inputs.Requested: _requested,
    pull_inputs.Seen: _seen,
    pull_inputs.Fetched: _fetched,
    pull_inputs.Postponed: _postponed,
    pull_inputs.Dequeued: queue.after_dequeuing,
    pull_inputs.Ended: _ended,
    pull_inputs.Unreachable: _unreachable,
    pull_inputs.Left: _left,
}
