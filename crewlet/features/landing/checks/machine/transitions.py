"""The small changes to a branch's `Landing`, from which the merge rules are built. No I/O.

A `Landing` is the stored state of one branch on its way to a merge.

Each function returns a changed copy of the `Landing`, and is named for the result:
`held(landing, hold)` is the landing once it is held. Some add effects, which the node carries out
after it has stored the landing.
"""

from collections.abc import Sequence
from datetime import datetime
from itertools import accumulate
from typing import Final

from msgspec.structs import replace

from crewlet.common.redaction import redacted_for_storage
from crewlet.common.wording import with_work
from crewlet.events.bodies import WorkItem
from crewlet.features.approvals.approvals import run_id_of
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act, is_later, latest_per_author
from crewlet.features.landing.checks.machine.consent import MAX_QUOTED_ACTS, Consent
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import (
    ENDED_STATES,
    PAUSED,
    Ask,
    Comment,
    Effect,
    EndRequest,
    EndReview,
    Hold,
    Landing,
    Pass,
    Post,
    Record,
    SetState,
    State,
    Wake,
)
from crewlet.features.landing.checks.machine.pull import Pull
from crewlet.features.landing.checks.machine.reason import AskPerson, InstructAgent
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.sources.native import TRACKER
from crewlet.turns.runs.state_machine import Origin

ENDED_OUTPUT_CHARS: Final = 1000
"""How much of the check's output a merged or withdrawn landing keeps."""

MAX_OUTDATED_REQUESTS: Final = 20
"""How many ids of replaced requests to merge a landing remembers."""

MAX_ACTS: Final = 50
"""How many approvals and stops a landing remembers."""

MAX_REMEMBERED_COMMITS: Final = 50
"""How many refused commits, and how many that have passed earlier, a landing remembers."""

MAX_QUOTED_CHARS: Final = 6000
"""How much a request quotes of all objections together."""

CUT_QUOTE_CHARS: Final = 160
"""How much it quotes of each objection that does not fit whole."""

MAX_SHOWN_ACTS: Final = 2000
"""How many shown acts a landing lists. At this limit, an approval covers all earlier acts."""


def with_effects(landing: Landing, *effects: Effect) -> Landing:
    """Add effects for the node to carry out."""
    return replace(landing, effects=(*landing.effects, *effects))


def with_state(landing: Landing, state: State) -> Landing:
    """Change the state, and end the request or review of the state before."""
    if landing.request and landing.state in ("waiting", "approved"):
        landing = with_effects(landing, EndRequest(landing.request))
    if landing.open_review is not None:
        landing = with_effects(replace(landing, agent_review=None), EndReview(landing.open_review))
    return replace(landing, state=state, hold=None, in_turn=False, reason="", left_over_at=None)


def on_item(origin: Origin, key: str) -> Origin:
    """Return the origin of a turn that runs in the conversation of the item `key`."""
    conversation = f"{TRACKER}:{key}"
    item = WorkItem(backend=TRACKER, id=key)
    return replace(
        origin, partition_key=conversation, conversation_identity=conversation, work_item=item
    )


def with_check(landing: Landing, check_result: CheckResult) -> Landing:
    return replace(landing, work=replace(landing.work, check=check_result))


def with_verdict(landing: Landing, check_result: CheckResult) -> Landing:
    """Store the check's verdict, and have it recorded as an event."""
    return with_effects(with_check(landing, check_result), Record(replace(check_result, output="")))


def timestamped(landing: Landing, now: datetime) -> Landing:
    """Put the current time into a changed landing, because the rules have no clock.

    It also notes when the work first passed and was first shown. An approval from before that is
    void.
    """
    passed = landing.passed
    if passed is None and landing.work.verdict == "passed":
        passed = Pass(at=now)
    if passed is not None and passed.shown_at is None and landing.is_shown:
        # People see a new pull request before the node has the forge's answer.
        opened_at = landing.pull.last_try if landing.pull and not landing.request else None
        passed = replace(passed, shown_at=max(passed.at, opened_at or now))
    if landing.state == "waiting":
        landing = with_objections_shown(landing, now)
    return replace(landing, changed_at=now, passed=passed)


def with_objections_shown(landing: Landing, now: datetime, read: Sequence[str] = ()) -> Landing:
    """Record as shown each objection that is quoted whole, and the acts with the ids `read`."""
    ids = (*read, *(one.id for one in landing.quoted_objections or () if not one.is_cut))
    shown = landing.act_shown_at | {id: landing.act_shown_at.get(id, now) for id in ids}
    return replace(landing, act_shown_at=dict([*shown.items()][-MAX_SHOWN_ACTS:]))


def requiring_approval(landing: Landing, why: str) -> Landing:
    """Make the merge need a person's approval, even with `automerge`. An earlier reason stays."""
    return replace(landing, why_needs_person=landing.why_needs_person or why)


def suspending_auto_merge(landing: Landing, why: str = "") -> Landing:
    """Make `merge: auto` ask a person about this branch, unless someone sets `automerge`."""
    return replace(landing, why_auto_asks=why or landing.why_auto_asks or sentences.ASKED_BEFORE)


def with_act(landing: Landing, act: Act) -> Landing:
    """Record an approval, refusal or stop, in place of the same person's earlier one."""
    kind = (act.effect, act.by, act.review is None)
    others = [one for one in landing.acts if (one.effect, one.by, one.review is None) != kind]
    latest = max((act, *(one for one in landing.acts if one not in others)), key=lambda one: one.at)
    return replace(landing, acts=(*others, act if act.effect == "yes" else latest)[-MAX_ACTS:])


def with_refusal(landing: Landing) -> Landing:
    """Note the head as refused, so that `automerge` never merges its change."""
    return replace(
        landing,
        refused=tuple(dict.fromkeys((*landing.refused, landing.head)))[-MAX_REMEMBERED_COMMITS:],
    )


def refused_commits(landing: Landing, consent: Consent) -> tuple[str, ...]:
    """Return the commits that people have refused.

    A refusal is for the last commit that had passed when it was given. That need not be the head,
    because the agent may have pushed again before the node reads the refusal.
    """
    passes = _passes(landing)
    refusals = (one for one in consent.acts if one.effect == "no")
    before = ([commit for commit, at in passes if at <= refusal.at] for refusal in refusals)
    meant = (commits[-1] for commits in before if commits)
    return tuple(dict.fromkeys((*landing.refused, *meant)))[-MAX_REMEMBERED_COMMITS:]


def _passes(landing: Landing) -> tuple[tuple[str, datetime], ...]:
    last = [(landing.head, landing.passed.at)] if landing.passed else []
    return (*landing.earlier_passes, *last)[-MAX_REMEMBERED_COMMITS:]


def without_voided_approval(landing: Landing, consent: Consent) -> Landing:
    """Record which commits people have refused, and drop an approval that no longer holds.

    An approval ends if a person has objected since, or if the approver had not seen an objection.
    """
    if landing.state in ENDED_STATES:
        return landing
    landing = replace(landing, refused=refused_commits(landing, consent))
    if (approval := landing.approval) is None or (act := consent.act_that_voids(approval)) is None:
        return landing
    why = (
        sentences.approval_voided if is_later(act, approval) else sentences.approved_without_seeing
    )
    return replace(suspending_auto_merge(landing, why(approval.by, act.by)), approval=None)


def with_quoted_objections(landing: Landing, objections: Sequence[Act]) -> Landing:
    """Store the objections for a request to quote. If they do not fit, the longest are cut."""
    chosen = [replace(one, parsed=None) for one in latest_per_author(objections, MAX_QUOTED_ACTS)]
    texts = {one.id: redacted_for_storage(one.text) for one in chosen}
    shortest = sorted(texts, key=lambda id: len(texts[id]))
    totals = zip(shortest, accumulate(len(texts[id]) for id in shortest), strict=True)
    cut = {
        id for id, total in totals if total > MAX_QUOTED_CHARS and len(texts[id]) > CUT_QUOTE_CHARS
    }
    quotes = tuple(
        replace(one, text=texts[one.id][:CUT_QUOTE_CHARS], is_cut=True)
        if one.id in cut
        else replace(one, text=texts[one.id])
        for one in chosen
    )
    # Without objections, the field becomes empty, but stays None if it was None.
    return replace(
        landing,
        quoted_objections=quotes or (landing.quoted_objections and ()),
        unquoted_count=len(objections) - len(quotes),
    )


def with_consent(landing: Landing, consent: Consent) -> Landing:
    """Apply what people have done. A request that misses one of the objections becomes outdated.

    `with_current_request` then replaces that request, so that no one approves without having seen
    the objection.
    """
    new = with_quoted_objections(without_voided_approval(landing, consent), consent.objections)
    known = {(one.id, one.is_cut) for one in landing.quoted_objections or ()}
    is_same = all(
        one.id in landing.act_shown_at or (one.id, one.is_cut) in known
        for one in new.quoted_objections or ()
    )
    if (
        not landing.request
        or landing.request in landing.outdated_requests
        or (is_same and new.unquoted_count <= landing.unquoted_count)
    ):
        return new
    if landing.state == "waiting" and landing.check is not None:
        new = with_check(
            new, _with_objectors(new, landing.check.with_obstacle(landing.request_reason))
        )
    return replace(
        new,
        outdated_requests=(*landing.outdated_requests, landing.request)[-MAX_OUTDATED_REQUESTS:],
    )


def with_current_request(landing: Landing) -> Landing:
    """Replace an outdated request that still waits."""
    if landing.state != "waiting" or landing.request not in landing.outdated_requests:
        return landing
    return with_effects(_with_new_request(landing), Ask())


def _with_new_request(landing: Landing) -> Landing:
    request = run_id_of(
        "approval", landing.id, landing.last_turn.turn_key, landing.head, str(landing.requests)
    )
    # The approver of this request may have seen no earlier one.
    fully_quoted = {one.id for one in landing.quoted_objections or () if not one.is_cut}
    shown = {id: at for id, at in landing.act_shown_at.items() if id in fully_quoted}
    landing = replace(with_state(landing, "waiting"), act_shown_at=shown)
    return replace(
        landing,
        request=request,
        requests=landing.requests + 1,
        quoted_objections=landing.quoted_objections or (),
    )


def _with_objectors(landing: Landing, check_result: CheckResult) -> CheckResult:
    """Put the sentence on who objects before the verdict's other obstacle."""
    return check_result.with_obstacle(
        f"{sentences.who_objects(landing.quoted_objections or ())} {check_result.obstacle}".strip()
    )


def with_agent_told(landing: Landing, act_ids: Sequence[str], automerge_at: datetime) -> Landing:
    """Note that the agent was given these instructions, and told of that `automerge`."""
    earlier = (id for id in landing.told_act_ids if id not in act_ids)
    return replace(
        landing,
        told_act_ids=(*earlier, *dict.fromkeys(act_ids))[-MAX_SHOWN_ACTS:],
        instructed_until=max(landing.instructed_until, automerge_at),
    )


def instructing_agent(landing: Landing, instruction: InstructAgent) -> Landing:
    """Wake the agent once with people's instructions, and wait for its new claim.

    If it does not claim the work again, the lander asks a person.
    """
    landing = held(
        with_agent_told(landing, [one.id for one in instruction.instructions], instruction.at),
        Hold("unread", f"{landing.seat} to call it finished"),
    )
    advice = sentences.told_to_claim(landing, instruction.instructions)
    text = f"{sentences.quoted_instructions(instruction.instructions)}\n\n{advice}".strip()
    return with_effects(landing, Wake(text=text, advice=advice))


def unclaimed(landing: Landing) -> Landing:
    return replace(
        landing,
        claimed_commit="",
        items=tuple(replace(item, claimed_state="") for item in landing.items),
    )


def with_approval(landing: Landing, approval: Act) -> Landing:
    """Store an approval. If the agent has claimed no item, the approval marks all items as done."""
    items = (
        landing.items
        if landing.claimed_states
        else tuple(replace(one, claimed_state="done") for one in landing.items)
    )
    return replace(with_act(landing, approval), items=items, approval=approval)


def carried_over(old: Landing, new: Landing) -> Landing:
    """Keep the agent's claim, an approval and a refusal when the node itself changes the head.

    The new head must hold the same change as the old one.
    """
    approval = old.approval and replace(old.approval, commit=new.head)
    acts = (replace(one, commit=new.head) if one.commit == old.head else one for one in old.acts)
    new = replace(with_refusal(new) if old.is_refused else new, passed=old.passed, acts=(*acts,))
    return replace(
        new, approval=approval, claimed_commit=new.head if old.is_claimed else old.claimed_commit
    )


def with_claims_applied(landing: Landing, state: str = "", *, but: tuple[str, ...] = ()) -> Landing:
    """Move each claimed item to `state`, and clear the claims.

    If `state` is empty, or the item's key is in `but`, it gets the state that the agent has
    claimed.
    """
    claims = landing.claimed_states.items()
    changes = (SetState(key, claim if key in but else state or claim) for key, claim in claims)
    return unclaimed(with_effects(landing, *changes))


def with_post(landing: Landing, text: str) -> Landing:
    """Post the text where the turn's answer went: on its item, or in its conversation."""
    kind, _, key = landing.last_turn.conversation.partition(":")
    if kind == TRACKER:
        return with_effects(landing, Comment(key, text.strip()))
    return with_effects(landing, Post(text.strip())) if landing.last_turn.posts_answer else landing


def held(landing: Landing, hold: Hold) -> Landing:
    """Make the work wait. Unless that is for a pause, the agent must call it finished again."""
    if landing.check is not None:
        landing = with_check(
            landing, landing.check.with_obstacle(f"Not merged: it waits for {hold.text}.")
        )
    return replace(
        with_state(landing, "held"),
        hold=hold,
        claimed_commit=landing.claimed_commit if hold.code == PAUSED else "",
    )


def with_lasting_request(landing: Landing, check_result: CheckResult) -> Landing:
    """Ask a person to merge. From now on, only an approval lands this branch."""
    return requiring_approval(_with_merge_request(landing, check_result), sentences.ASKED_BEFORE)


def _with_merge_request(landing: Landing, check_result: CheckResult) -> Landing:
    """Open a new request to merge, and move the claimed items to `review`."""
    landing = replace(
        _with_new_request(landing),
        approval=None,
        claimed_commit=landing.claimed_commit if landing.is_claimed else "",
    )
    if landing.agent_review is not None:
        check_result = check_result.with_obstacle(
            f"{sentences.review_verdict(landing.agent_review)} {check_result.obstacle}".strip()
        )
    landing = replace(landing, request_reason=check_result.obstacle)
    reviews = (SetState(key, "review") for key in landing.claimed_states)
    return with_verdict(
        with_effects(landing, *reviews, Ask()), _with_objectors(landing, check_result)
    )


def asking_person(
    landing: Landing,
    check_result: CheckResult,
    ask: AskPerson,
    *,
    always_needs_person: bool = False,
) -> Landing:
    """Ask a person to merge, as reason.py has decided. A request that is already open is kept."""
    if landing.state == "waiting" and landing.check is not None:
        landing = with_verdict(landing, check_result.with_obstacle(landing.check.obstacle))
    else:
        landing = _with_merge_request(landing, check_result.with_obstacle(ask.why))
    if always_needs_person:
        return requiring_approval(landing, sentences.ASKED_BEFORE)
    return suspending_auto_merge(landing) if ask.is_lasting else landing


def approved(landing: Landing, reason: str = "", *, in_turn: bool) -> Landing:
    """Mark the work as ready for its merge. The approved request stays until that merge."""
    if landing.request != landing.answered_request or landing.open_review:
        landing = with_state(landing, "approved")
    return replace(
        landing, state="approved", hold=None, in_turn=in_turn, reason=reason, left_over_at=None
    )


def submitted(landing: Landing) -> Landing:
    """Leave the work to its pull request."""
    if landing.state == "submitted":
        return landing
    landing = with_effects(
        with_state(landing, "submitted"),
        *(SetState(key, "review") for key in landing.claimed_states),
    )
    pull = replace(landing.pull or Pull(), due="")
    return replace(landing, pull=pull, hold=Hold("forge", "its pull request"))


def merged(landing: Landing, check_result: CheckResult, *, in_turn: bool) -> Landing:
    """Record the merge, close the claimed items, and clear what applied only to this change."""
    # If a request has already shown people that the check passed, the post leaves that part out.
    shown = (
        landing.check.outcome
        if landing.requests and landing.check and not check_result.skipped
        else ""
    )
    landing = replace(landing, pull=landing.pull and replace(landing.pull, state="merged"))
    landing = with_verdict(
        replace(with_state(landing, "merged"), reason=landing.reason), check_result
    )
    if not in_turn:
        by = f"Approved by {landing.approved_by}." if landing.approved_by else ""
        if landing.automerge and landing.reason and not by:  # a merge by hand has no reason
            by = f"Approved in advance by {landing.automerge}, with automerge."
        landing = with_post(landing, with_work(by, check_result.text.removeprefix(shown).strip()))
    starts = (*landing.starts, check_result.head)
    landing = replace(
        landing, why_needs_person="", why_auto_asks="", starts=starts, unmerged_commit="", tasks=()
    )
    landing = replace(
        landing,
        outdated_requests=(),
        quoted_objections=landing.quoted_objections and (),
        unquoted_count=0,
        act_shown_at={},
        refused=(),
    )
    landing = replace(landing, acts=tuple(one for one in landing.acts if one.effect == "yes"))
    landing = replace(
        landing,
        has_outsider=landing.has_outsider and bool(landing.work.unpushed or landing.late_commit),
    )
    return _shortened(with_claims_applied(landing, "done"))


def withdrawn(landing: Landing) -> Landing:
    return _shortened(replace(unclaimed(with_state(landing, "withdrawn")), approval=None))


def _shortened(landing: Landing) -> Landing:
    if landing.check is None:
        return landing
    return with_check(
        landing, replace(landing.check, output=landing.check.output[-ENDED_OUTPUT_CHARS:])
    )


def with_new_work(landing: Landing, work: Work) -> Landing:
    """Begin again with a new change, for which neither the verdict nor an approval holds."""
    work = replace(work, check=None)
    landing = replace(landing, passed=None, earlier_passes=_passes(landing))
    if landing.state == "merged":  # a merged landing keeps this count until now, for the report
        landing = replace(landing, rejections=0, earlier_passes=())
    return replace(
        with_state(landing, "pushed"),
        work=work,
        request="",
        approval=None,
        rechecks=0,
        agent_review=None,
    )
