"""Applies a person's answer to a request to merge to the branch that it is about.

`apply_answer` applies one answer. The other functions find answers: in the stored requests, in a
turn's messages, or in a mailbox that no turn is reading.

The request is stored as a run, and the branch's state as a landing. This module copies the answer
from the run to the landing, also while the seat is paused. The answer starts no turn of the agent.
"""

from contextlib import suppress

from crewlet.broker.queue.decode import event_of
from crewlet.features.approvals.answers import TakeVerdicts
from crewlet.features.landing.checks.consent import comments
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.landing.checks.people import requests
from crewlet.sources.native import TRACKER
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.events import ENDS, ended_event
from crewlet.turns.runs.publication import Publication
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import Run


async def apply_answer(controller: LandingController, run: Run) -> None:
    """Apply the answer of the request `run` to its branch, if it has one.

    The request is then ended, unless the branch still waits for it or for the merge that it
    approved.
    """
    # The commit and base, or None if it is no request to merge.
    requested_merge = requests.asked_merge_of(run)
    # `used_in` is set once the answer has been used.
    if requested_merge is None or run.request is None or run.request.used_in:
        return
    verdict = run.request.verdict
    with suppress(inputs.Stale):
        landing = await _landing_of(controller, run, requested_merge)
        if verdict is not None:
            decided = inputs.Decided(
                requested_merge.commit, requested_merge.base, verdict, run.run_id, run.opened_at
            )
            landing = await controller.apply(landing, decided)
        if landing.request == run.run_id and landing.state in ("waiting", "approved"):
            return
    await requests.end(controller.host, controller.seat, run.run_id, is_applied=verdict is not None)


async def _landing_of(
    controller: LandingController, run: Run, requested_merge: Publication
) -> Landing:
    """Return the landing that a request is about. Raises Stale if the seat has no such landing."""
    spec = controller.host.company().workspaces.get(controller.seat)
    item = run.origin.work_item
    key = item.id if item is not None and item.backend == TRACKER else ""
    blank = await controller.blank_landing(spec.repo if spec else "", requested_merge.branch, key)
    if not blank.repo or requested_merge.landing not in ("", blank.id):
        raise inputs.Stale("the seat has another repository now")
    return await controller.apply(blank)


async def apply_new_answers(controller: LandingController) -> None:
    """Apply all new answers, and decline the branches whose request has vanished.

    It reads nothing from the store while the seat's requests and branches agree.
    """
    waiting = {
        landing.request: landing
        for landing in controller.landings.values()
        if landing.state == "waiting"
    }
    being_merged = {
        landing.answered_request
        for landing in controller.landings.values()
        if landing.state == "approved"
    }
    for run in controller.host.runs.of(controller.seat):
        is_open = waiting.pop(run.run_id, None) is not None and not run.over
        if not is_open and run.run_id not in being_merged:
            await apply_answer(controller, run)
    for landing in waiting.values():  # the loop above has removed all whose request was found
        await _decline_if_unasked(controller, landing)


async def _decline_if_unasked(controller: LandingController, landing: Landing) -> None:
    """Treat the request as expired if it has ended without an answer, as when it was stopped."""
    run = await controller.host.runs.find(controller.seat, landing.request)
    # A run is `told` once its end was published, or it was withdrawn.
    if landing.effects or (run is not None and not run.told):
        return
    async with controller.locked(landing) as apply:
        if controller.landings.get(landing.id) == landing:
            verdict = Verdict(answer="expired", at=controller.host.clock.now())
            await apply(inputs.Decided(landing.head, landing.base, verdict, landing.request))


async def apply_from_mailbox(controller: LandingController) -> None:
    """Apply the answers in comments and chat messages that still wait in the seat's mailbox."""
    await comments.apply_from_mailbox(controller)
    waiting = (landing for landing in controller.landings.values() if landing.state == "waiting")
    if conversations := {landing.last_turn.conversation for landing in waiting}:
        await controller.host.use(TakeVerdicts).take_ahead(
            controller.seat, conversations, controller.fence
        )


async def apply_published(controller: LandingController) -> None:
    """Take the stored answers that wait in the mailbox, which may be paused."""
    for run in await controller.host.runs.all(controller.seat):
        if not (run.told and run.end and run.request and run.request.waits_for_lander):
            continue
        # The ledger has the event of the run's end once a turn has handled the answer.
        if not await controller.host.ledger.worked(controller.seat, [ended_event(run, run.end).id]):
            await apply_answer(controller, run)


async def apply_from_messages(controller: LandingController, work: PendingTurn) -> None:
    """Apply the answers among a turn's messages, and remove them so that they start no turn."""
    await controller.ready()
    for message in work.messages:
        if (event := event_of(message)).type in ENDS:
            run = await controller.host.runs.find(controller.seat, event.value("run_id", str, ""))
            if run is not None and requests.asked_merge_of(run):
                await apply_answer(controller, run)
                work.finish([message.id])
