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
from crewlet.features.landing.checks.machine.acts import Act, is_later, latest_of
from crewlet.features.landing.checks.machine.consent import MAX_WORDS, Consent
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import (
    ENDED,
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
from crewlet.features.landing.checks.machine.verdict import Finding
from crewlet.sources.native import TRACKER
from crewlet.turns.runs.state_machine import Origin

ENDED_OUTPUT_CHARS: Final = 1000
"""How much of the check's output a merged or withdrawn landing keeps."""

MAX_OUTDATED: Final = 20
"""How many ids of replaced requests to merge a landing remembers."""

MAX_ACTS: Final = 50
"""How many yeses and stops, and how many refused commits, a landing remembers."""

QUOTES_CHARS: Final = 6000
"""How much a request quotes of all objections together."""

CUT_CHARS: Final = 160
"""How much it quotes of each objection that does not fit whole."""

MAX_SHOWN: Final = 2000
"""How many ids of shown acts a landing keeps. A yes with so many is for all earlier acts."""


def with_effects(landing: Landing, *effects: Effect) -> Landing:
    """Add effects for the node to carry out."""
    return replace(landing, effects=(*landing.effects, *effects))


def with_state(landing: Landing, state: State) -> Landing:
    """Change the state, and end the request or review of the state before."""
    if landing.request and landing.state in ("waiting", "approved"):
        landing = with_effects(landing, EndRequest(landing.request))
    if landing.open_review is not None:
        landing = with_effects(replace(landing, opinion=None), EndReview(landing.open_review))
    return replace(landing, state=state, hold=None, in_turn=False, reason="", left_at=None)


def on_item(origin: Origin, key: str) -> Origin:
    """Return the origin of a turn that runs in the conversation of the item `key`."""
    conversation = f"{TRACKER}:{key}"
    item = WorkItem(backend=TRACKER, id=key)
    return replace(
        origin, partition_key=conversation, conversation_identity=conversation, work_item=item
    )


def with_check(landing: Landing, check_result: Finding) -> Landing:
    return replace(landing, work=replace(landing.work, check=check_result))


def with_verdict(landing: Landing, check_result: Finding) -> Landing:
    """Store the check's verdict, and have it recorded as an event."""
    return with_effects(with_check(landing, check_result), Record(replace(check_result, output="")))


def timestamped(landing: Landing, now: datetime) -> Landing:
    """Put the current time into a changed landing, because the rules have no clock.

    It also notes when the work first passed and was first shown. A yes from before that is void.
    """
    passed = landing.passed
    if passed is None and landing.work.verdict == "passed":
        passed = Pass(at=now)
    if passed is not None and passed.shown_at is None and landing.is_shown:
        # People see a new pull request before the node has the forge's answer.
        opened_at = landing.pull.last_try if landing.pull and not landing.request else None
        passed = replace(passed, shown_at=max(passed.at, opened_at or now))
    if landing.state == "waiting":
        landing = quoted(landing, now)
    return replace(landing, changed_at=now, passed=passed)


def quoted(landing: Landing, now: datetime, read: Sequence[str] = ()) -> Landing:
    """Note that a person has now been shown each objection that is quoted whole, and `read`."""
    ids = (*read, *(one.id for one in landing.words or () if not one.is_cut))
    shown = landing.shown | {id: landing.shown.get(id, now) for id in ids}
    return replace(landing, shown=dict([*shown.items()][-MAX_SHOWN:]))


def requiring_approval(landing: Landing, why: str) -> Landing:
    """Make the merge need a person's approval, even with `automerge`. An earlier reason stays."""
    return replace(landing, needs_person=landing.needs_person or why)


def suspending_auto_merge(landing: Landing, why: str = "") -> Landing:
    """Make `merge: auto` ask a person about this branch, unless someone sets `automerge`."""
    return replace(landing, asked=why or landing.asked or sentences.ASKED_BEFORE)


def with_act(landing: Landing, act: Act) -> Landing:
    """Record a yes, a no or a stop. It replaces the same person's earlier one of its kind."""
    kind = (act.effect, act.by, act.review is None)
    others = [one for one in landing.acts if (one.effect, one.by, one.review is None) != kind]
    latest = max((act, *(one for one in landing.acts if one not in others)), key=lambda one: one.at)
    return replace(landing, acts=(*others, act if act.effect == "yes" else latest)[-MAX_ACTS:])


def with_refusal(landing: Landing) -> Landing:
    """Note the head as refused, so that `automerge` never merges its change."""
    return replace(
        landing, refused=tuple(dict.fromkeys((*landing.refused, landing.head)))[-MAX_ACTS:]
    )


def refused_commits(landing: Landing, consent: Consent) -> tuple[str, ...]:
    """Return the commits that people have refused. A no is for the last one that had passed.

    The agent may have pushed again before the node reads that no.
    """
    passes = _passes(landing)
    refusals = (one for one in consent.acts if one.effect == "no")
    before = ([commit for commit, at in passes if at <= no.at] for no in refusals)
    meant = (commits[-1] for commits in before if commits)
    return tuple(dict.fromkeys((*landing.refused, *meant)))[-MAX_ACTS:]


def _passes(landing: Landing) -> tuple[tuple[str, datetime], ...]:
    last = [(landing.head, landing.passed.at)] if landing.passed else []
    return (*landing.earlier_passes, *last)[-MAX_ACTS:]


def after_acts(landing: Landing, consent: Consent) -> Landing:
    """Record which commits people have refused, and drop an approval that no longer holds.

    An approval ends if a person has objected since, or if the approver had not seen an objection.
    """
    if landing.state in ENDED:
        return landing
    landing = replace(landing, refused=refused_commits(landing, consent))
    if (yes := landing.yes) is None or (act := consent.ending(yes)) is None:
        return landing
    why = sentences.yes_ended if is_later(act, yes) else sentences.yes_was_blind
    return replace(suspending_auto_merge(landing, why(yes.by, act.by)), yes=None)


def with_words(landing: Landing, words: Sequence[Act]) -> Landing:
    """Store the objections for a request to quote. The shortest are kept whole, while they fit."""
    chosen = [replace(one, reading=None) for one in latest_of(words, MAX_WORDS)]
    texts = {one.id: redacted_for_storage(one.text) for one in chosen}
    shortest = sorted(texts, key=lambda id: len(texts[id]))
    totals = zip(shortest, accumulate(len(texts[id]) for id in shortest), strict=True)
    cut = {id for id, total in totals if total > QUOTES_CHARS and len(texts[id]) > CUT_CHARS}
    quotes = tuple(
        replace(one, text=texts[one.id][:CUT_CHARS], is_cut=True)
        if one.id in cut
        else replace(one, text=texts[one.id])
        for one in chosen
    )
    # Without objections, `words` becomes empty, but stays None if it was None.
    return replace(
        landing, words=quotes or (landing.words and ()), unquoted=len(words) - len(quotes)
    )


def with_consent(landing: Landing, consent: Consent) -> Landing:
    """Apply what people have done. A request that misses one of the objections becomes outdated.

    `renewed` then replaces that request, so that no one says yes without having seen the objection.
    """
    new = with_words(after_acts(landing, consent), consent.words)
    known = {(one.id, one.is_cut) for one in landing.words or ()}
    is_same = all(
        one.id in landing.shown or (one.id, one.is_cut) in known for one in new.words or ()
    )
    if (
        not landing.request
        or landing.request in landing.outdated
        or (is_same and new.unquoted <= landing.unquoted)
    ):
        return new
    if landing.state == "waiting" and landing.check is not None:
        new = with_check(new, _with_objectors(new, landing.check.held_by(landing.offer)))
    return replace(new, outdated=(*landing.outdated, landing.request)[-MAX_OUTDATED:])


def renewed(landing: Landing) -> Landing:
    """Replace an outdated request that still waits."""
    if landing.state != "waiting" or landing.request not in landing.outdated:
        return landing
    return with_effects(_with_new_request(landing), Ask())


def _with_new_request(landing: Landing) -> Landing:
    request = run_id_of(
        "approval", landing.id, landing.source.turn_key, landing.head, str(landing.requests)
    )
    # The approver of this request may have seen no earlier one.
    fully_quoted = {one.id for one in landing.words or () if not one.is_cut}
    shown = {id: at for id, at in landing.shown.items() if id in fully_quoted}
    landing = replace(with_state(landing, "waiting"), shown=shown)
    return replace(
        landing, request=request, requests=landing.requests + 1, words=landing.words or ()
    )


def _with_objectors(landing: Landing, check_result: Finding) -> Finding:
    """Put the sentence on who objects before the verdict's other obstacle."""
    return check_result.held_by(
        f"{sentences.words_stand(landing.words or ())} {check_result.obstacle}".strip()
    )


def instructing_agent(landing: Landing, tell: InstructAgent) -> Landing:
    """Wake the agent once with people's instructions, and wait for its new claim.

    If it does not claim the work again, the lander asks a person.
    """
    landing = held(
        replace(landing, told_at=tell.at), Hold("unread", f"{landing.seat} to call it finished")
    )
    advice = sentences.told_to_claim(landing, tell.words)
    text = f"{sentences.instructed(tell.words)}\n\n{advice}".strip()
    return with_effects(landing, Wake(text=text, advice=advice))


def unclaimed(landing: Landing) -> Landing:
    return replace(
        landing, claim="", items=tuple(replace(item, claim="") for item in landing.items)
    )


def with_yes(landing: Landing, yes: Act) -> Landing:
    """Store a yes. If the agent has claimed no item, the yes marks all items as done."""
    items = (
        landing.items
        if landing.claims
        else tuple(replace(one, claim="done") for one in landing.items)
    )
    return replace(with_act(landing, yes), items=items, yes=yes)


def carried_over(old: Landing, new: Landing) -> Landing:
    """Keep the agent's claim, an approval and a refusal when the node itself changes the head.

    The new head must hold the same change as the old one.
    """
    yes = old.yes and replace(old.yes, commit=new.head)
    acts = (replace(one, commit=new.head) if one.commit == old.head else one for one in old.acts)
    new = replace(with_refusal(new) if old.is_refused else new, passed=old.passed, acts=(*acts,))
    return replace(new, yes=yes, claim=new.head if old.is_claimed else old.claim)


def settled(landing: Landing, state: str = "", *, but: tuple[str, ...] = ()) -> Landing:
    """Move each claimed item to `state`, and clear the claims.

    If `state` is empty, or the item's key is in `but`, it gets the state that the agent has
    claimed.
    """
    claims = landing.claims.items()
    changes = (SetState(key, claim if key in but else state or claim) for key, claim in claims)
    return unclaimed(with_effects(landing, *changes))


def posted(landing: Landing, text: str) -> Landing:
    """Post the text where the turn's answer went: on its item, or in its conversation."""
    kind, _, key = landing.source.conversation.partition(":")
    if kind == TRACKER:
        return with_effects(landing, Comment(key, text.strip()))
    return with_effects(landing, Post(text.strip())) if landing.source.posts else landing


def held(landing: Landing, hold: Hold) -> Landing:
    """Make the work wait. Each hold but a pause is news for the agent, and ends its claim."""
    if landing.check is not None:
        landing = with_check(
            landing, landing.check.held_by(f"Not merged: it waits for {hold.text}.")
        )
    return replace(
        with_state(landing, "held"), hold=hold, claim=landing.claim if hold.code == PAUSED else ""
    )


def offered(landing: Landing, check_result: Finding) -> Landing:
    """Ask a person to merge. From now on, only a yes lands this branch."""
    return requiring_approval(_offered(landing, check_result), sentences.ASKED_BEFORE)


def _offered(landing: Landing, check_result: Finding) -> Landing:
    """Open a new request to merge, and move the claimed items to `review`."""
    landing = replace(
        _with_new_request(landing), yes=None, claim=landing.claim if landing.is_claimed else ""
    )
    if landing.opinion is not None:
        check_result = check_result.held_by(
            f"{sentences.opinion_of(landing.opinion)} {check_result.obstacle}".strip()
        )
    landing = replace(landing, offer=check_result.obstacle)
    reviews = (SetState(key, "review") for key in landing.claims)
    return with_verdict(
        with_effects(landing, *reviews, Ask()), _with_objectors(landing, check_result)
    )


def asking(
    landing: Landing, check_result: Finding, offer: AskPerson, *, has_doubt: bool = False
) -> Landing:
    """Ask a person to merge, as reason.py has decided. A request that is already open is kept."""
    if landing.state == "waiting" and landing.check is not None:
        landing = with_verdict(landing, check_result.held_by(landing.check.obstacle))
    else:
        landing = _offered(landing, check_result.held_by(offer.why))
    if has_doubt:
        return requiring_approval(landing, sentences.ASKED_BEFORE)
    return suspending_auto_merge(landing) if offer.is_lasting else landing


def approved(landing: Landing, reason: str = "", *, in_turn: bool) -> Landing:
    """Mark the work as ready for its merge. The request that got the yes is ended only then."""
    if landing.request != landing.answered or landing.open_review:
        landing = with_state(landing, "approved")
    return replace(
        landing, state="approved", hold=None, in_turn=in_turn, reason=reason, left_at=None
    )


def submitted(landing: Landing) -> Landing:
    """Leave the work to its pull request."""
    if landing.state == "submitted":
        return landing
    landing = with_effects(
        with_state(landing, "submitted"), *(SetState(key, "review") for key in landing.claims)
    )
    pull = replace(landing.pull or Pull(), due="")
    return replace(landing, pull=pull, hold=Hold("forge", "its pull request"))


def merged(landing: Landing, check_result: Finding, *, in_turn: bool) -> Landing:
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
        landing = posted(landing, with_work(by, check_result.text.removeprefix(shown).strip()))
    starts = (*landing.starts, check_result.head)
    landing = replace(landing, needs_person="", asked="", starts=starts, unmerged="", tasks=())
    landing = replace(
        landing, outdated=(), words=landing.words and (), unquoted=0, shown={}, refused=()
    )
    landing = replace(landing, acts=tuple(one for one in landing.acts if one.effect == "yes"))
    landing = replace(
        landing, has_outsider=landing.has_outsider and bool(landing.work.unpushed or landing.late)
    )
    return _shortened(settled(landing, "done"))


def withdrawn(landing: Landing) -> Landing:
    return _shortened(replace(unclaimed(with_state(landing, "withdrawn")), yes=None))


def _shortened(landing: Landing) -> Landing:
    if landing.check is None:
        return landing
    return with_check(
        landing, replace(landing.check, output=landing.check.output[-ENDED_OUTPUT_CHARS:])
    )


def with_new_work(landing: Landing, work: Work) -> Landing:
    """Begin again with a new change, for which neither the verdict nor a yes holds."""
    work = replace(work, check=None)
    landing = replace(landing, passed=None, earlier_passes=_passes(landing))
    if landing.state == "merged":  # a merged landing keeps this count until now, for the report
        landing = replace(landing, rejections=0, earlier_passes=())
    return replace(
        with_state(landing, "pushed"), work=work, request="", yes=None, rechecks=0, opinion=None
    )
