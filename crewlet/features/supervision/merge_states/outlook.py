"""Tells whether work merges by itself, will ask a person, or is held, and why. No I/O.

It also answers for an item that has no work yet. It cannot foresee what the agent will do: the
node also asks if the check finds a risk in the change, or if the agent wants a review.
"""

from collections.abc import Sequence

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.recording.mentions import MENTION
from crewlet.features.work.tracker.records import UNDO
from crewlet.framework.merge_states import MergeState


def outlook(landing: Landing, consent: Consent, merge: str) -> MergeState:
    """Return the state of the branch `landing`. `merge` is `ask` or `auto`, the seat's setting.

    A blocker that an agent may finish holds nothing here: the work merges after it, unattended.
    """
    if (
        landing.approval is not None
        and landing.approved_by
        and not consent.act_that_voids(landing.approval)
    ):
        return MergeState("merges", "approved", f"{sentences.said_yes(landing)}.")
    if consent.lineage.waits_for_plan:
        return MergeState("held", "waits for its plan", "It waits for a yes to its plan.")
    # "no" is a person's refusal, and "brake" is an agent's `hold` on an item.
    if holds := [one for one in consent.objections if one.effect in ("no", "brake")]:
        if landing.has_reworked(holds[-1]):
            cause = f"{holds[-1].by} sent back an earlier version"
            return MergeState("held", cause, f"{cause}, so a person decides on the new one.")
        return MergeState("held", _describe_last(holds), sentences.who_objects(holds))
    for blocker in (one for one in consent.lineage.blockers if one.needs_person):
        detail = f"{blocker.of} waits for {blocker.key}, which needs a person."
        return MergeState("held", f"waits for {blocker.key}", detail)
    if landing.stopped_by and not landing.is_released_by(consent.automerge):
        return MergeState("held", "set back", sentences.STOPPED)
    for cause, detail in _why_it_asks(landing, consent, merge).items():
        if detail:
            return MergeState("asks", cause, detail)
    if by := consent.automerge:
        return MergeState("merges", f"automerge of {by}", f"{by} has set automerge.")
    return MergeState("merges", "no objection", sentences.UNTOUCHED)


def _describe_last(objections: Sequence[Act]) -> str:
    """Say who has made the last objection and where, or return '' if there is none."""
    if not objections:
        return ""
    last = objections[-1]
    if last.field == UNDO:
        return f"{last.by} undid the work {last.where}"
    verb_by_effect = {"no": "refused it", "brake": "held it", "off": "ended automerge"}
    if last.effect in verb_by_effect:
        return f"{last.by} {verb_by_effect[last.effect]}"
    if last.operation == MENTION:
        return f"{last.by} named it in a message"
    # `field` is the field of the item that the act has changed, or '' if it has changed none.
    verb_by_field = {"": "wrote", "comment": "wrote", "state": "moved the card"}
    return f"{last.by} {verb_by_field.get(last.field, 'made a change')} {last.where}"


def _why_it_asks(landing: Landing, consent: Consent, merge: str) -> dict[str, str]:
    """Map each cause, the weightiest first, to its sentence, or to '' if it does not apply."""
    is_checked = landing.check is not None and landing.check.verdict == "passed"
    return {
        _describe_last(consent.objections): sentences.who_objects(consent.objections),
        "see the item": consent.lineage.why_needs_person
        if consent.lineage.blockers
        else consent.why_needs_person,
        "a risky change": landing.check.doubt if landing.check and is_checked else "",
        "needs a person": landing.why_needs_person,
        "an outsider": sentences.OUTSIDER if landing.has_outsider else "",
        "its agent wants a review": sentences.WANTS_REVIEW
        if "review" in landing.claimed_states.values()
        else "",
        "the refused change": sentences.SAME_COMMIT
        if landing.is_refused and landing.state != "pushed"
        else "",
        "no automerge": sentences.why_automerge_unused(consent.unused_automerge)
        or sentences.ALWAYS_ASKS
        if consent.mode(merge) != "auto"
        else "",
        "asked before": landing.why_auto_asks if landing.needs_approval(consent.automerge) else "",
    }
