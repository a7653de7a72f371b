"""Decides whether checked work may be merged now, and gives the reason or what is missing.

A merge needs a passed check of this very commit, and one of two reasons. Either a person has
approved, or the mode is `auto` and the agent has called the work finished, with no cause to ask a
person.

The node calls `ruling`, with facts that it has just read, before each push to a base and each merge
of a pull request. docs/reference/checks.md has the rule for users. No I/O.

In the names here, the agent's "claim" is its calling the work finished.
"""

from datetime import datetime

from msgspec import Struct
from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.landing import NEVER, PAUSED, Hold, Landing
from crewlet.features.landing.checks.machine.verdict import CheckResult


class Facts(Struct, frozen=True, kw_only=True):
    """What the node has just read, besides the landing.

    - `merge` is the seat's `workspace.merge`, and `check_result` the check's verdict on the current
      base.
    - `hold` is what the work must wait for, such as an open question.
    - `why_needs_person` is a reason to ask a person that the check itself has not found, or is
      empty.
    - `consent` has people's objections and `automerge`.
    - `on_forge`: the work is merged through a pull request.
    """

    merge: str
    check_result: CheckResult
    hold: Hold | None = None
    is_paused: bool = False
    why_needs_person: str = ""
    consent: Consent = Consent()
    on_forge: bool = False


class Merge(Struct, frozen=True):
    """Merge it now. People are shown the `reason`. `automerge` names who has set that, if used."""

    reason: str
    automerge: str = ""


class AskPerson(Struct, frozen=True):
    """Ask a person, because only an approval is missing.

    With `is_lasting`, the branch needs an approval or `automerge` from now on, even if the agent
    calls it finished again.
    """

    why: str = ""
    is_lasting: bool = True


class DoNotMerge(Struct, frozen=True):
    """The work is not meant to be merged by the node."""

    why: str = ""


class InstructAgent(Struct, frozen=True):
    """Wake the agent with `instructions`. `at` is when `automerge` was set.

    `automerge` merges only work that the agent has called finished after it has read them.
    """

    instructions: tuple[Act, ...]
    at: datetime


type Ruling = Merge | AskPerson | Hold | DoNotMerge | InstructAgent


def ruling(landing: Landing, facts: Facts) -> Ruling:
    """Return what to do with the work. The first case that applies decides."""
    check_result = facts.check_result
    if check_result.verdict != "passed" or check_result.head != landing.head:
        return Hold("check", "its check")
    # The landing may still have the verdict before this one.
    landing = replace(landing, work=replace(landing.work, check=check_result))
    if facts.merge == "off":
        return DoNotMerge()
    if not (landing.is_proposed or landing.approved_by):
        return DoNotMerge(sentences.UNCLAIMED)
    # `moves` has the items that a running turn has moved back to `todo` or `doing`. The merge waits
    # for that turn, unless a person has approved since. A review on the forge is not enough.
    is_review = landing.approval is not None and landing.approval.review is not None
    if any(is_review or not landing.has_approval_since(move.at) for move in landing.moves):
        return Hold("check", f"the answer of {landing.seat}, which has moved its item back")
    if facts.hold is not None and not approval_overrides(
        landing, facts.hold, on_forge=facts.on_forge
    ):
        return facts.hold
    if landing.approved_by:
        return Merge(sentences.said_yes(landing))
    if why := _why_needs_person(landing, facts):
        return AskPerson(f"{_why_asked_again(landing, facts)} {why}".strip())
    if missing := _pending_instructions(landing, facts) or _ask_unless_auto(landing, facts):
        return missing
    if facts.is_paused:
        return Hold(PAUSED, f"the pause of {landing.seat} to end")
    return Merge(
        sentences.called_finished(landing, facts.consent.automerge), facts.consent.automerge
    )


def approval_overrides(landing: Landing, hold: Hold, *, on_forge: bool) -> bool:
    """Whether a person's approval overrides the hold.

    On a pull request, it overrides only a hold that was shown to them with the request.
    """
    if landing.approval is None or not landing.approved_by:
        return False
    return not on_forge or hold.code == landing.approval.overridden_hold


def must_store_reason(landing: Landing, facts: Facts) -> bool:
    """Whether the reason to ask must be stored, so that the branch always needs an approval.

    `automerge` never ends such a reason, and a later read might not find it again.
    """
    return bool(facts.why_needs_person) or landing.foreign_commit == landing.head


def _is_auto(facts: Facts) -> bool:
    return facts.consent.mode(facts.merge) == "auto"


def _why_needs_person(landing: Landing, facts: Facts) -> str:
    """Return a cause to ask a person that no claim of the agent can make up for, or ''."""
    # A foreign commit is one that a person has pushed to the agent's branch.
    has_foreign = (
        landing.pull is not None and landing.has_pull and landing.pull.compared.has_foreign
    )
    if landing.foreign_commit == landing.head and (
        has_foreign or not (facts.why_needs_person or landing.is_claimed)
    ):
        return sentences.pushed_by_person(landing.head)
    if facts.why_needs_person or not _is_auto(facts):
        return facts.why_needs_person
    if landing.why_needs_person or landing.has_outsider:
        return landing.why_needs_person or sentences.OUTSIDER
    # If a person has refused this very commit, a later `automerge` does not merge it.
    return sentences.SAME_COMMIT if landing.is_refused and facts.consent.automerge else ""


def _why_asked_again(landing: Landing, facts: Facts) -> str:
    """Say why a person is asked again about a change that has had an approval, or return ''."""
    is_released = landing.is_released_by(facts.consent.automerge)
    return (
        landing.why_auto_asks
        if landing.was_head_approved and not (landing.stopped_by or is_released)
        else ""
    )


def _pending_instructions(landing: Landing, facts: Facts) -> Hold | InstructAgent | None:
    """With `automerge`, have the agent read its giver's instructions and claim the work again.

    Return None if there is nothing to read, or if a person must decide anyway.
    """
    consent = facts.consent
    is_stopped = landing.is_stopped(consent.automerge)
    needs_person = (
        consent.objections or consent.why_needs_person or facts.check_result.doubt or is_stopped
    )
    if needs_person or not _is_auto(facts) or "review" in landing.claimed_states.values():
        return None
    if consent.has_unread:
        return Hold("unread", f"{landing.seat} to read a new message")
    instructions = tuple(one for one in consent.instructions if one.id not in landing.told_act_ids)
    set_at = consent.automerge_at or NEVER
    # If the work is not claimed, the agent is also told once that `automerge` has been set.
    is_news = not landing.is_claimed and set_at > landing.instructed_until
    return InstructAgent(instructions, set_at) if instructions or is_news else None


def _ask_unless_auto(landing: Landing, facts: Facts) -> AskPerson | None:
    """Ask a person, unless the mode is `auto` and the agent's claim is enough.

    An objection is not put into `why`, because the request quotes it anyway. If all objections are
    on a goal, the result has `is_lasting=False`. A later approval on the goal then lets the work
    merge by itself again. The same applies if the work waits only for a blocker of the goal.
    """
    consent = facts.consent
    if _why_asked_again(landing, facts) or (
        _is_auto(facts) and landing.needs_approval(consent.automerge)
    ):
        return AskPerson(f"{landing.why_auto_asks} {consent.why_needs_person}".strip())
    is_stopped = landing.is_stopped(consent.automerge)
    if landing.claimed_states and (is_stopped or not landing.is_claimed):
        return AskPerson(sentences.STOPPED if is_stopped else sentences.NOT_CLAIMED_AGAIN)
    if not _is_auto(facts):
        return AskPerson(
            consent.why_needs_person or sentences.why_automerge_unused(consent.unused_automerge)
        )
    has_objection_outside_goals = not all(one.goal for one in consent.objections)
    if has_objection_outside_goals:
        return AskPerson(consent.why_needs_person)
    if not landing.is_claimed:
        return AskPerson(consent.why_needs_person or sentences.NOT_CLAIMED, is_lasting=False)
    if "review" in landing.claimed_states.values():
        return AskPerson(sentences.WANTS_REVIEW)
    # This commit was refused. An approval on the goal has ended that objection, but is not enough.
    if landing.is_refused and not consent.objections:
        return AskPerson(sentences.SAME_COMMIT)
    if facts.check_result.doubt:  # the check's own text already says why a person is needed
        return AskPerson(consent.why_needs_person)
    if landing.is_claimed_only_for_others:
        why = consent.why_needs_person or sentences.own_item_unclaimed(landing)
        return AskPerson(why, is_lasting=False)
    return (
        AskPerson(consent.why_needs_person, is_lasting=False)
        if consent.objections or consent.why_needs_person
        else None
    )
