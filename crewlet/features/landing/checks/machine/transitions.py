"""The small changes to a branch's stored state, from which the merge rules are built. No I/O.

Each function returns a changed copy of the `Landing`, and is named for the result:
`held(row, hold)` is the row once it is held. Some add effects, which the node carries out after it
has stored the row.
"""

from collections.abc import Sequence
from datetime import datetime
from itertools import accumulate
from typing import Final

from msgspec.structs import replace

from crewlet.common.redaction import redacted_for_storage
from crewlet.common.wording import with_work
from crewlet.features.approvals.approvals import run_id_of
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act, is_later, latest_of
from crewlet.features.landing.checks.machine.consent import MAX_WORDS, Consent
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.pull import Pull
from crewlet.features.landing.checks.machine.reason import Offer, Tell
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
    Pass,
    Post,
    Record,
    SetState,
    State,
    Wake,
)
from crewlet.features.landing.checks.machine.verdict import Finding
from crewlet.sources.native import TRACKER

ENDED_OUTPUT_CHARS: Final = 1000
"""How much of the check's output a merged or withdrawn row keeps."""

MAX_OUTDATED: Final = 20
"""How many ids of replaced requests to merge a row remembers."""

MAX_ACTS: Final = 50
"""How many yeses and stops, and how many refused commits, a row remembers."""

QUOTES_CHARS: Final = 6000
"""How much a request quotes of all objections together."""

CUT_CHARS: Final = 160
"""How much it quotes of each objection that does not fit whole."""

MAX_SHOWN: Final = 2000
"""How many ids of shown acts a row keeps. A yes with so many is for all earlier acts."""


def owing(row: Landing, *effects: Effect) -> Landing:
    """Add effects for the node to carry out."""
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
    """Store the check's verdict, and have it recorded as an event."""
    return owing(with_check(row, found), Record(replace(found, output="")))


def stamped(row: Landing, now: datetime) -> Landing:
    """Put the current time into a changed row, because the rules have no clock.

    It also notes when the work first passed and was first shown. A yes from before that is void.
    """
    passed = row.passed
    if passed is None and row.work.verdict == "passed":
        passed = Pass(at=now)
    if passed is not None and passed.shown_at is None and row.is_shown:
        # People see a new pull request before the node has the forge's answer.
        opened_at = row.pull.last_try if row.pull and not row.request else None
        passed = replace(passed, shown_at=max(passed.at, opened_at or now))
    if row.state == "waiting":
        row = quoted(row, now)
    return replace(row, changed_at=now, passed=passed)


def quoted(row: Landing, now: datetime, read: Sequence[str] = ()) -> Landing:
    """Note that a person has now been shown each objection that is quoted whole, and `read`."""
    ids = (*read, *(one.id for one in row.words or () if not one.is_cut))
    shown = row.shown | {id: row.shown.get(id, now) for id in ids}
    return replace(row, shown=dict([*shown.items()][-MAX_SHOWN:]))


def doubted(row: Landing, why: str) -> Landing:
    """Make the branch need a person's yes, even with `automerge`. An earlier reason stays."""
    return replace(row, needs_person=row.needs_person or why)


def asked(row: Landing, why: str = "") -> Landing:
    """Make `auto` ask a person about the branch, unless someone sets `automerge`."""
    return replace(row, asked=why or row.asked or sentences.ASKED_BEFORE)


def with_act(row: Landing, act: Act) -> Landing:
    """Record a yes, a no or a stop. It replaces the same person's earlier one of its kind."""
    kind = (act.effect, act.by, act.review is None)
    others = [one for one in row.acts if (one.effect, one.by, one.review is None) != kind]
    latest = max((act, *(one for one in row.acts if one not in others)), key=lambda one: one.at)
    return replace(row, acts=(*others, act if act.effect == "yes" else latest)[-MAX_ACTS:])


def with_refusal(row: Landing) -> Landing:
    """Note the head as refused, so that `automerge` never merges its change."""
    return replace(row, refused=tuple(dict.fromkeys((*row.refused, row.head)))[-MAX_ACTS:])


def after_acts(row: Landing, consent: Consent) -> Landing:
    """Note a no to the passed commit, and end a yes that is not for all that people have done."""
    if row.state in ENDED:
        return row
    noes = (one for one in consent.acts if one.effect == "no")
    if row.passed is not None and any(row.passed.at <= one.at for one in noes):
        row = with_refusal(row)
    if (yes := row.yes) is None or (act := consent.ending(yes)) is None:
        return row
    why = sentences.yes_ended if is_later(act, yes) else sentences.yes_was_blind
    return replace(asked(row, why(yes.by, act.by)), yes=None)


def with_words(row: Landing, words: Sequence[Act]) -> Landing:
    """Store the objections for a request to quote. The shortest are kept whole, while they fit."""
    chosen = [replace(one, reading=None, withheld="") for one in latest_of(words, MAX_WORDS)]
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
    return replace(row, words=quotes or (row.words and ()), unquoted=len(words) - len(quotes))


def with_consent(row: Landing, consent: Consent) -> Landing:
    """Apply what people have done. A request that misses one of the objections becomes outdated.

    `renewed` then replaces that request, so that no one says yes without having seen the objection.
    """
    new = with_words(after_acts(row, consent), consent.words)
    known = {(one.id, one.is_cut) for one in row.words or ()}
    is_same = all(one.id in row.shown or (one.id, one.is_cut) in known for one in new.words or ())
    if not row.request or row.request in row.outdated or (is_same and new.unquoted <= row.unquoted):
        return new
    if row.state == "waiting" and row.check is not None:
        new = with_check(new, _naming_words(new, row.check.held_by(row.offer)))
    return replace(new, outdated=(*row.outdated, row.request)[-MAX_OUTDATED:])


def renewed(row: Landing) -> Landing:
    """Replace an outdated request that still waits."""
    if row.state != "waiting" or row.request not in row.outdated:
        return row
    return owing(_with_new_request(row), Ask())


def _with_new_request(row: Landing) -> Landing:
    request = run_id_of("approval", row.id, row.source.step, row.head, str(row.requests))
    # The approver of this request may have seen no earlier one.
    whole = {one.id for one in row.words or () if not one.is_cut}
    shown = {id: at for id, at in row.shown.items() if id in whole}
    row = replace(entered(row, "waiting"), shown=shown)
    return replace(row, request=request, requests=row.requests + 1, words=row.words or ())


def _naming_words(row: Landing, found: Finding) -> Finding:
    """Put the sentence on who objects before the verdict's other obstacle."""
    return found.held_by(f"{sentences.words_stand(row.words or ())} {found.obstacle}".strip())


def telling(row: Landing, tell: Tell) -> Landing:
    """Wake the agent once with people's instructions, and wait for its new claim.

    If it does not claim the work again, the lander asks a person.
    """
    row = held(replace(row, told_at=tell.at), Hold("unread", f"{row.seat} to call it finished"))
    advice = sentences.told_to_claim(row, tell.words)
    text = f"{sentences.instructed(tell.words)}\n\n{advice}".strip()
    return owing(row, Wake(text=text, advice=advice))


def unclaimed(row: Landing) -> Landing:
    return replace(row, claim="", items=tuple(replace(item, claim="") for item in row.items))


def with_yes(row: Landing, yes: Act) -> Landing:
    """Store a yes. If the agent has claimed no item, the yes marks all items as done."""
    items = row.items if row.claims else tuple(replace(one, claim="done") for one in row.items)
    return replace(with_act(row, yes), items=items, yes=yes)


def carried_over(old: Landing, new: Landing) -> Landing:
    """Carry the claim, a yes and a no over to a head that the node made from the same change."""
    yes = old.yes and replace(old.yes, commit=new.head)
    acts = (replace(one, commit=new.head) if one.commit == old.head else one for one in old.acts)
    new = replace(with_refusal(new) if old.is_refused else new, passed=old.passed, acts=(*acts,))
    return replace(new, yes=yes, claim=new.head if old.is_claimed else old.claim)


def settled(row: Landing, state: str = "", *, but: tuple[str, ...] = ()) -> Landing:
    """Move each claimed item to `state`, and clear the claims.

    If `state` is empty, or the item's key is in `but`, it gets the state that the agent has
    claimed.
    """
    claims = row.claims.items()
    changes = (SetState(key, claim if key in but else state or claim) for key, claim in claims)
    return unclaimed(owing(row, *changes))


def posted(row: Landing, text: str) -> Landing:
    """Post the text where the turn's answer went: on its item, or in its conversation."""
    kind, _, key = row.source.conversation.partition(":")
    if kind == TRACKER:
        return owing(row, Comment(key, text.strip()))
    return owing(row, Post(text.strip())) if row.source.posts else row


def held(row: Landing, hold: Hold) -> Landing:
    """Make the work wait. Each hold but a pause is news for the agent, and ends its claim."""
    if row.check is not None:
        row = with_check(row, row.check.held_by(f"Not merged: it waits for {hold.text}."))
    return replace(entered(row, "held"), hold=hold, claim=row.claim if hold.code == PAUSED else "")


def offered(row: Landing, found: Finding) -> Landing:
    """Ask a person to merge. From now on, only a yes lands this branch."""
    return doubted(_offered(row, found), sentences.ASKED_BEFORE)


def _offered(row: Landing, found: Finding) -> Landing:
    """Open a new request to merge, and move the claimed items to `review`."""
    row = replace(_with_new_request(row), yes=None, claim=row.claim if row.is_claimed else "")
    if row.opinion is not None:
        found = found.held_by(f"{sentences.opinion_of(row.opinion)} {found.obstacle}".strip())
    row = replace(row, offer=found.obstacle)
    reviews = (SetState(key, "review") for key in row.claims)
    return judged(owing(row, *reviews, Ask()), _naming_words(row, found))


def asking(row: Landing, found: Finding, offer: Offer, *, has_doubt: bool = False) -> Landing:
    """Ask a person to merge, as reason.py has decided. A request that is already open is kept."""
    if row.state == "waiting" and row.check is not None:
        row = judged(row, found.held_by(row.check.obstacle))
    else:
        row = _offered(row, found.held_by(offer.why))
    if has_doubt:
        return doubted(row, sentences.ASKED_BEFORE)
    return asked(row) if offer.is_lasting else row


def approved(row: Landing, reason: str = "", *, in_turn: bool) -> Landing:
    """Mark the work as ready for its merge. The request that got the yes is ended only then."""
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
    """Record the merge, close the claimed items, and clear what applied only to this change."""
    # If a request has already shown people that the check passed, the post leaves that part out.
    shown = row.check.outcome if row.requests and row.check and not found.skipped else ""
    row = replace(row, pull=row.pull and replace(row.pull, state="merged"))
    row = judged(replace(entered(row, "merged"), reason=row.reason), found)
    if not in_turn:
        by = f"Approved by {row.approved_by}." if row.approved_by else ""
        if row.automerge and row.reason and not by:  # a merge by hand has no reason
            by = f"Approved in advance by {row.automerge}, with automerge."
        row = posted(row, with_work(by, found.text.removeprefix(shown).strip()))
    starts = (*row.starts, found.head)
    row = replace(row, needs_person="", asked="", starts=starts, unmerged="", tasks=())
    row = replace(row, outdated=(), words=row.words and (), unquoted=0, shown={}, refused=())
    row = replace(row, acts=tuple(one for one in row.acts if one.effect == "yes"))
    row = replace(row, has_outsider=row.has_outsider and bool(row.work.unpushed or row.late))
    return _shortened(settled(row, "done"))


def withdrawn(row: Landing) -> Landing:
    return _shortened(replace(unclaimed(entered(row, "withdrawn")), yes=None))


def _shortened(row: Landing) -> Landing:
    if row.check is None:
        return row
    return with_check(row, replace(row.check, output=row.check.output[-ENDED_OUTPUT_CHARS:]))


def with_new_work(row: Landing, work: Work) -> Landing:
    """Begin again with a new change, for which neither the verdict nor a yes holds."""
    work = replace(work, check=None)
    row = replace(row, passed=None)
    if row.state == "merged":  # a merged row keeps this count until now, for the report
        row = replace(row, rejections=0)
    return replace(
        entered(row, "pushed"), work=work, request="", yes=None, rechecks=0, opinion=None
    )
