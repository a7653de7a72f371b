"""The request that asks a person to merge, and the message that sends work back to its agent."""

from collections.abc import Iterable
from contextlib import suppress
from datetime import timedelta
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from actors.fleet.lease import Fence
from crewlet import topics
from crewlet.agents.conversation.origins import Origin, save_origin
from crewlet.events.ids import derived_id, new_id
from crewlet.features.approvals.wording import canonical, outcome
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.recording.messages import person_named
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.domains.seats import is_agent_or_program
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.turns.runs.active import NoRun
from crewlet.turns.runs.events import ended_event
from crewlet.turns.runs.finish import PUBLISH_TIMEOUT_S
from crewlet.turns.runs.publication import MERGE, Publication, publication_of
from crewlet.turns.runs.request import Request, Verdict
from crewlet.turns.runs.state_machine import (
    IllegalInput,
    Run,
    RunNotice,
    RunState,
    Used,
    Withdrawn,
)

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import Detail


def asked_merge_of(run: Run | None) -> Publication | None:
    """Return what the run asks a person to merge, or None if it is no request to merge."""
    if run is None or run.request is None or run.request.tool != MERGE:
        return None
    return publication_of(MERGE, run.request.arguments)


async def ask(host: Host, landing: Landing, fence: Fence | None) -> None:
    """Open the landing's request to merge, unless it already exists."""
    if await host.runs.find(landing.seat, landing.request) is not None:
        return
    company = host.company()
    title = title_of(await items_in_title(host, landing))
    request = replace(_request(landing), title=title, agent_said=landing.summary)
    await _save_origin(host, landing)
    await host.runs.ask_person(
        landing.seat,
        landing.request,
        replace(landing.last_turn.origin, node=host.node_id, epoch=fence.epoch if fence else 0),
        f"{MERGE} {request.arguments}",
        request,
        of=company.approvers_of(landing.seat),
        within=timedelta(seconds=company.approvals.expire_s),
    )


async def items_in_title(host: Host, landing: Landing) -> list[Detail]:
    """Return the landing's items. Work at a colleague's request takes the colleague's item."""
    keys = filter(None, landing.keys or [landing.delegated_from])
    return [item for key in keys if (item := await read_item(host.state_logs, key, stale=True))]


def title_of(items: Iterable[Detail]) -> str:
    return "; ".join(f"{item.key}: {item.title}" for item in items)


def _request(landing: Landing) -> Request:
    """Return the request to merge the landing's head. It has the form of a tool call to approve."""
    asked = Publication(
        branch=landing.branch,
        start=landing.work.start,
        commit=landing.head,
        files=(),
        base=landing.base,
        check=landing.check.text if landing.check else "",
        items=tuple(sorted(landing.claimed_states)),
        earlier=max(landing.requests - 1, 0),
        landing=landing.id,
        words=sentences.quotes_of(landing),
    ).with_files(landing.work.files)
    asked = replace(asked, more_files=landing.work.file_count - len(asked.files))
    arguments = canonical(msgspec.json.encode(asked).decode())
    return Request(kind="approval", tool=MERGE, arguments=arguments)


async def end(host: Host, seat: str, run_id: str, *, is_applied: bool) -> None:
    """End a request to merge. An open one is withdrawn.

    One that a person has answered ends only if that answer `is_applied`, that is, applied to the
    landing.
    """
    if (run := await host.runs.find(seat, run_id)) is None:
        return
    if not run.over:
        notice = RunNotice(new_id(), host.clock.now(), "its branch or its item has changed")
        with suppress(NoRun, IllegalInput):
            await host.runs.apply(run, Withdrawn(notice))
    elif is_applied:
        with suppress(NoRun, IllegalInput):
            run = await host.runs.apply(run, Used(MERGE, "lander"))
        await host.runs.finish(run)


async def wake(
    host: Host, landing: Landing, verdict: Verdict | None, text: str = "", advice: str = ""
) -> None:
    """Send the work back to its agent: with a person's `verdict`, a `text`, or the failed check.

    The message has the form of a long run's end, so it resumes the turn that did the work.
    """
    request = replace(_request(landing), verdict=verdict)
    if verdict is not None:
        text = outcome(request, verdict)
    elif not text:
        assert landing.check is not None
        text = sentences.failure_for_agent(
            landing.check, landing.base, in_turn=False, is_rebased=landing.is_rebased
        )
        advice = sentences.advice_for(landing.check, landing.base, is_rebased=landing.is_rebased)
    company = host.company()
    if is_agent_or_program(company, landing.seat) and (
        spec := company.workspaces.get(landing.seat)
    ):
        # Imported here, so that loading this module does not load the tracker.
        from crewlet.features.landing.checks.lineage.reader import read_consent

        automerge = (
            (await read_consent(host, landing, exact=False)).automerge if spec.merges else ""
        )
        if verdict is not None:
            text, advice = f"{text}\n{sentences.TAKING_BACK}", sentences.TAKING_BACK
        text = sentences.with_claim_rule(text, landing, spec.merge, automerge)
        advice = sentences.with_claim_rule(advice, landing, spec.merge, automerge).strip()
    run = Run(
        handle=landing.seat,
        run_id=f"landing-{landing.id[:10]}",
        origin=landing.last_turn.origin,
        opened_at=landing.changed_at,
        state=RunState.COMPLETED,
        request=request,
    )
    notice = RunNotice(
        derived_id(landing.id, landing.changed_at.isoformat()), landing.changed_at, text
    )
    await _save_origin(host, landing)
    event = ended_event(run, notice, advice)
    if verdict is not None:
        await _record_reason(host, landing, verdict, event.id)
    await host.queue.publish(topics.inbox(landing.seat), event, within_s=PUBLISH_TIMEOUT_S)


async def _record_reason(host: Host, landing: Landing, verdict: Verdict, event_id: str) -> None:
    """Store the reason for sending work back as an objection, so that later requests quote it.

    Otherwise a colleague could approve the next commit without seeing "not before Friday". A reason
    in a comment or a chat is among the acts already.
    """
    recorder = host.find(Recorder)
    if recorder is None or verdict.event_id or not verdict.text:
        return
    by = person_named(host.company(), verdict.by)
    reason = Act(effect="words", by=by, at=verdict.at, event_id=event_id, operation="run.answer")
    for key in landing.claimed_states or landing.keys:
        await recorder.record(landing.seat, f"{TRACKER}:{key}", reason)


async def _save_origin(host: Host, landing: Landing) -> None:
    """Store the conversation of the landing's turn, and whether only insiders took part in it.

    A turn that resumes the work reads that.
    """
    origin = Origin(landing.last_turn.conversation, landing.last_turn.is_trusted)
    await save_origin(
        host.store, landing.seat, landing.last_turn.origin.turn_id, origin, host.clock.now()
    )
