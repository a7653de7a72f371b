"""Applies a person's answer to a request to merge to the branch that it is about.

The request is stored as a run, and the branch's state as a landing. This carries the answer from
the one to the other, also while the seat is paused. The answer starts no turn of the agent.
"""

from contextlib import suppress

from crewlet.broker.queue.decode import event_of
from crewlet.features.approvals.answers import TakeVerdicts
from crewlet.features.landing.checks import comments, upgrade
from crewlet.features.landing.checks.keeper import Keeper
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.people import requests
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.events import ENDS, ended
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import Run


async def take(keeper: Keeper, run: Run) -> None:
    """Apply the answer of the request `run` to its branch, if it has one.

    The request is then ended, unless the branch still waits for it or for the merge that it
    approved.
    """
    asked = requests.merge_of(run)  # the commit and base, or None if it is no request to merge
    if asked is None or run.request is None or run.request.used_in:
        return
    verdict = run.request.verdict
    with suppress(inputs.Stale):
        row = await upgrade.row_of_request(keeper, run, asked)
        if verdict is not None:
            decided = inputs.Decided(asked.commit, asked.base, verdict, run.run_id)
            row = await keeper.apply(row, decided)
        if row.request == run.run_id and row.state in ("waiting", "approved"):
            return
    await requests.end(keeper.host, keeper.seat, run.run_id, is_taken=verdict is not None)


async def take_all(keeper: Keeper) -> None:
    """Apply all new answers, and decline the branches whose request has vanished.

    It reads nothing from the store while the seat's requests and branches agree.
    """
    waiting = {row.request: row for row in keeper.rows.values() if row.state == "waiting"}
    being_merged = {row.answered for row in keeper.rows.values() if row.state == "approved"}
    for run in keeper.host.runs.of(keeper.seat):
        is_open = waiting.pop(run.run_id, None) is not None and not run.over
        if not is_open and run.run_id not in being_merged:
            await take(keeper, run)
    for row in waiting.values():  # the loop above has removed all whose request was found
        await _decline_if_unasked(keeper, row)


async def _decline_if_unasked(keeper: Keeper, row: Landing) -> None:
    """Treat the request as expired if it has ended without an answer, as when it was stopped."""
    run = await keeper.host.runs.find(keeper.seat, row.request)
    if row.effects or (run is not None and not run.told):
        return
    async with keeper.alone(row) as apply:
        if keeper.rows.get(row.id) == row:
            verdict = Verdict(answer="expired", at=keeper.host.clock.now())
            await apply(inputs.Decided(row.head, row.base, verdict, row.request))


async def take_ahead(keeper: Keeper) -> None:
    """Apply the answers in comments and chat messages that still wait in the seat's mailbox."""
    await comments.take_ahead(keeper)
    waiting = (row for row in keeper.rows.values() if row.state == "waiting")
    if conversations := {row.source.conversation for row in waiting}:
        await keeper.host.use(TakeVerdicts).take_ahead(keeper.seat, conversations, keeper.fence)


async def take_published(keeper: Keeper) -> None:
    """Take the stored answers that wait in the mailbox, which may be paused."""
    for run in await keeper.host.runs.all(keeper.seat):
        if not (run.told and run.end and run.request and run.request.waits_for_lander):
            continue
        if not await keeper.host.ledger.worked(keeper.seat, [ended(run, run.end).id]):
            await take(keeper, run)


async def take_from_mail(keeper: Keeper, work: PendingTurn) -> None:
    """Apply the answers among a turn's messages, and remove them so that they start no turn."""
    for message in work.messages:
        if (event := event_of(message)).type in ENDS:
            run = await keeper.host.runs.find(keeper.seat, event.value("run_id", str, ""))
            if run is not None and requests.merge_of(run):
                await take(keeper, run)
                work.finish([message.id])
