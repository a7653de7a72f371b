"""The changes of a landing from which its rules are built. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from crewlet.common.wording import with_work
from crewlet.features.approvals.approvals import run_id_of
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.pull import Pull
from crewlet.features.landing.checks.machine.reason import Offer
from crewlet.features.landing.checks.machine.row import (
    ENDED,
    PAUSED,
    Ask,
    Comment,
    Effect,
    EndRequest,
    EndReview,
    Hold,
    Landing,
    Post,
    Record,
    SetState,
    State,
)
from crewlet.features.landing.checks.machine.verdict import Finding
from crewlet.features.landing.checks.machine.yes import Pass, Remark, Yes, objection
from crewlet.sources.native import TRACKER

ENDED_OUTPUT_CHARS: Final = 1000


def owing(row: Landing, *effects: Effect) -> Landing:
    return replace(row, effects=(*row.effects, *effects))


def entered(row: Landing, state: State) -> Landing:
    """Change the state, and end the request or review of the state before."""
    if row.request and row.state in ("waiting", "approved"):
        row = owing(row, EndRequest(row.request))
    if row.open_review is not None:
        row = owing(replace(row, opinion=None), EndReview(row.open_review))
    return replace(row, state=state, hold=None, in_turn=False, reason="", left_at=None)


def with_check(row: Landing, found: Finding) -> Landing:
    return replace(row, work=replace(row.work, check=found))


def judged(row: Landing, found: Finding) -> Landing:
    return owing(with_check(row, found), Record(replace(found, output="")))


def stamped(row: Landing, now: datetime) -> Landing:
    """Note the time of a change, because the rules have no clock. Comments are judged by it."""
    passed = row.passed
    if passed is None and row.work.verdict == "passed":
        passed = Pass(at=now)
    if passed is not None and passed.shown_at is None and row.is_shown:
        # People see a new pull request before the node has the forge's answer.
        opened_at = row.pull.last_try if row.pull and not row.request else None
        passed = replace(passed, shown_at=max(passed.at, opened_at or now))
    return replace(row, changed_at=now, passed=passed, last_yes=row.yes or row.last_yes)


def unclaimed(row: Landing) -> Landing:
    return replace(row, claim="", items=tuple(replace(item, claim="") for item in row.items))


def with_yes(row: Landing, yes: Yes) -> Landing:
    """A yes to work that the agent has not claimed is for all its items."""
    items = row.items if row.claims else tuple(replace(one, claim="done") for one in row.items)
    return replace(row, items=items, yes=yes, yes_ended="")


def after_remarks(row: Landing, remarks: Sequence[Remark]) -> Landing:
    """A person's later words end a yes, and only another yes merges the work then."""
    if (yes := row.yes) is None or row.state in ENDED:
        return row
    if later := objection(yes, remarks):
        why = sentences.yes_ended(yes.by, later.by)
        return replace(row, yes=None, yes_ended=why, needs_person=why)
    has_unseen = any(one.position > yes.heard and not one.is_yes for one in remarks)
    return replace(row, yes=replace(yes, despite="")) if has_unseen else row


def carried_over(old: Landing, new: Landing) -> Landing:
    """The node has made the new head from the same change, so the claim and the yes stay."""
    yes = old.yes and replace(old.yes, commit=new.head)
    new = replace(new, passed=old.passed)
    return replace(new, yes=yes, claim=new.head if old.is_claimed else old.claim)


def settled(row: Landing, state: str = "", *, but: tuple[str, ...] = ()) -> Landing:
    """Give each claimed item this state. Without one, or if it is in `but`, it gets its claim."""
    claims = row.claims.items()
    changes = (SetState(key, claim if key in but else state or claim) for key, claim in claims)
    return unclaimed(owing(row, *changes))


def posted(row: Landing, text: str) -> Landing:
    """Say it where the turn's answer went."""
    kind, _, key = row.source.conversation.partition(":")
    if kind == TRACKER:
        return owing(row, Comment(key, text.strip()))
    return owing(row, Post(text.strip())) if row.source.posts else row


def held(row: Landing, hold: Hold) -> Landing:
    """Each hold but a pause brings news for the agent."""
    if row.check is not None:
        row = with_check(row, row.check.held_by(f"Not merged: it waits for {hold.text}."))
    return replace(entered(row, "held"), hold=hold, claim=row.claim if hold.code == PAUSED else "")


def offered(row: Landing, found: Finding) -> Landing:
    """Ask a person to merge. From now on, only a yes lands this branch."""
    request = run_id_of("approval", row.id, row.source.step, row.head, str(row.requests))
    row = replace(
        entered(row, "waiting"),
        request=request,
        requests=row.requests + 1,
        yes=None,
        claim=row.claim if row.is_claimed else "",
        needs_person=row.needs_person or sentences.ASKED_BEFORE,
    )
    if row.opinion is not None:
        found = found.held_by(f"{sentences.opinion_of(row.opinion)} {found.obstacle}".strip())
    reviews = (SetState(key, "review") for key in row.claims)
    return judged(owing(row, *reviews, Ask()), found)


def asking(row: Landing, found: Finding, offer: Offer) -> Landing:
    """A request that is open stays."""
    if row.state == "waiting" and row.check is not None:
        return judged(row, found.held_by(row.check.obstacle))
    new = offered(row, found.held_by(offer.why))
    return new if offer.is_lasting else replace(new, needs_person=row.needs_person)


def approved(row: Landing, reason: str = "", *, in_turn: bool) -> Landing:
    """A request with a yes stays until the merge."""
    if row.request != row.answered or row.open_review:
        row = entered(row, "approved")
    return replace(row, state="approved", hold=None, in_turn=in_turn, reason=reason, left_at=None)


def submitted(row: Landing) -> Landing:
    """Leave the work to its pull request."""
    if row.state == "submitted":
        return row
    row = owing(entered(row, "submitted"), *(SetState(key, "review") for key in row.claims))
    pull = replace(row.pull or Pull(), due="")
    return replace(row, pull=pull, hold=Hold("forge", "its pull request"))


def merged(row: Landing, found: Finding, *, in_turn: bool) -> Landing:
    row = replace(row, pull=row.pull and replace(row.pull, state="merged"))
    row = judged(replace(entered(row, "merged"), reason=row.reason), found)
    if not in_turn:
        by = f"Approved by {row.approved_by}." if row.approved_by else ""
        row = posted(row, with_work(by, found.text))
    starts = (*row.starts, found.head)
    row = replace(row, needs_person="", starts=starts, unmerged="", stopped_by="", tasks=())
    has_more = bool(row.work.unpushed or row.late)
    row = replace(row, said=(), has_outsider=row.has_outsider and has_more)
    return _shortened(settled(row, "done"))


def withdrawn(row: Landing) -> Landing:
    return _shortened(replace(unclaimed(entered(row, "withdrawn")), yes=None))


def _shortened(row: Landing) -> Landing:
    if row.check is None:
        return row
    return with_check(row, replace(row.check, output=row.check.output[-ENDED_OUTPUT_CHARS:]))


def with_new_work(row: Landing, work: Work) -> Landing:
    """Neither a verdict nor a yes holds for another change."""
    work = replace(work, check=None)
    row = replace(row, passed=None, yes_ended="")
    if row.state == "merged":  # it has kept the count for the report
        row = replace(row, rejections=0)
    return replace(
        entered(row, "pushed"), work=work, request="", yes=None, rechecks=0, opinion=None
    )
