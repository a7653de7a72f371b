"""Finishes a person's answer to a plan: its `automerge`, and the sentence on its effect."""

from crewlet.events.bodies.tasks import Giver
from crewlet.features.landing.checks.consent.outlook import consent_on
from crewlet.features.landing.checks.machine.consent import name_of_item
from crewlet.features.landing.plans.requests import proposal_in
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.consent import consents_among
from crewlet.framework.feature import Host
from crewlet.framework.merge_states import merge_states_among
from crewlet.turns.contract.branch import listed
from crewlet.turns.runs.state_machine import Run


async def finish(host: Host, run: Run, giver: Giver | None) -> str:
    """Extend the goal's `automerge` to the plan's items. Return a note for the approver, or ''."""
    proposal = proposal_in(run)
    assert proposal is not None
    items = [await read_item(host.state_logs, one.key) for one in proposal.items]
    if any(one and one.plan and one.plan.waits for one in items):
        return "the plan has changed meanwhile, or the yes is not stored yet; see `crewlet review`"
    goal = await read_item(host.state_logs, proposal.key)
    for item in filter(None, items if giver else ()):
        # The goal's `automerge` does not cover a part beside it. A hold on that part stays, and so
        # does one that the goal's work does not share, as on another goal above the part.
        consent = await consent_on(host, item)
        shared = consent.lineage.with_ancestors(name_of_item(goal.id)) if goal else set()
        shared.discard(name_of_item(item.id))
        is_held = any(one.ancestor not in shared for one in consent.objections)
        if giver and not (consent.automerge or is_held):
            await consents_among(host.provided()).automerge_item(item.key, giver)
    source = merge_states_among(host.provided())
    states = await source.of([one.key for one in proposal.items]) if source else {}
    asking = [key for key, one in states.items() if one.state != "merges"]
    return f"the node will ask you before it merges {listed(asking)}" if asking else ""
