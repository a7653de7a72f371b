"""Stores the acts of people that bear on a merge: a note to a turn, a stop, a refusal, `automerge`.

Commands elsewhere in the node call `ConsentService` when a person does one of these. It finds the
item or conversation that the act belongs to, and stores there who did what, and when. Before a
merge, the node reads the acts in all items and conversations that the work descends from.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import TYPE_CHECKING

from msgspec.structs import replace

from actors.admin import Caller, Refused
from crewlet.agents.conversation.origins import saved_origin
from crewlet.events.bodies.tasks import Giver
from crewlet.features.landing.checks.lineage.rights import may_approve, signer_of
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.people.requests import asked_merge_of
from crewlet.features.landing.checks.recording import mentions
from crewlet.features.landing.checks.recording.messages import person_named
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.features.work.tracker.lookup import read_item, read_surroundings
from crewlet.framework.consent import Consents
from crewlet.framework.feature import Host
from crewlet.framework.operation import MAX_QUOTED_CHARS
from crewlet.sources.native import TRACKER
from crewlet.turns.context import log_of_event
from crewlet.turns.contract.turn import Turn
from crewlet.turns.runs.events import verdict_event_id
from crewlet.turns.runs.proposal import PLAN
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import Run

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import Detail


class ConsentService(Consents):
    """Implements `Consents`, which describes the methods."""

    def __init__(self, host: Host, recorder: Recorder) -> None:
        self._host = host
        self.recorder = recorder

    async def before_filing(self, turn: Turn) -> None:
        await self.recorder.before_filing(turn)

    async def before_asking(self, turn_id: str, channel_id: str) -> None:
        await self.recorder.before_asking(turn_id, channel_id)

    # -- objections and refusals -------------------------------------------------------

    async def touch_turn(self, turn_id: str, operation: str, by: str, event_id: str = "") -> None:
        running = self.recorder.running.get(turn_id)
        if running is not None:
            conversation = await self.recorder.conversation_for(running.turn)
            await self.recorder.record(
                running.turn.seat.handle, conversation, self._objection(operation, by, event_id)
            )

    async def touch_run(self, run: Run, operation: str, by: str) -> None:
        if self._host.company().has_merges:
            await self.recorder.record(
                run.handle, await self._conversation_of(run), self._objection(operation, by)
            )

    async def touch_item(self, key: str, operation: str, by: str) -> bool:
        if item := await read_item(self._host.state_logs, key):
            await self.recorder.record_on_item(item.id, self._objection(operation, by))
        return item is not None

    async def touch_named(
        self, text: str, by: str, event_id: str, own: str = "", *, automerge: bool = False
    ) -> None:
        company = self._host.company()
        keys = mentions.keys_of(text, company, is_yes=automerge) if company.has_merges else {}
        # `is_no` says that the text refuses that item. The conversation `own` gets the act anyway,
        # so its item is skipped unless it is refused.
        others = {key: is_no for key, is_no in keys.items() if is_no or f"{TRACKER}:{key}" != own}
        await mentions.record_on_named(self._host, others, self._objection("", by, event_id))

    def _objection(self, operation: str, by: str, event_id: str = "") -> Act:
        """Return the act for a possible objection that a person has just made.

        The effect "words" stands for any act that is not known to be harmless.
        """
        name = person_named(self._host.company(), by)
        now = self._host.clock.now()
        return Act(effect="words", by=name, at=now, operation=operation, event_id=event_id)

    async def before_verdict(self, run: Run, verdict: Verdict) -> None:
        if asked_merge_of(run):  # a request to merge
            if verdict.answer != "yes":
                await self.refuse(
                    run.handle, [await self._conversation_of(run)], verdict.by, verdict.at
                )
        elif self._host.company().has_merges and _needs_record(run, verdict):
            event_id = verdict_event_id(run) if verdict.text else ""
            act = replace(self._objection("run.answer", verdict.by, event_id), at=verdict.at)
            await self.recorder.record(run.handle, await self._conversation_of(run), act)

    async def refuse(
        self, handle: str, conversations: Sequence[str], by: str, at: datetime
    ) -> None:
        """Store a person's refusal of a merge in each of these conversations of `handle`."""
        name = person_named(self._host.company(), by)
        no = Act(effect="no", by=name, at=at, operation="workspace.refuse")
        for conversation in conversations:
            await self.recorder.record(handle, conversation, no)

    async def _conversation_of(self, run: Run) -> str:
        """Return the conversation of the turn that opened the run, or else that turn's task."""
        origin = run.origin
        if origin.conversation_identity:
            return origin.conversation_identity
        saved = await saved_origin(self._host.store, run.handle, origin.turn_id)
        return saved.conversation if saved else log_of_event(next(iter(origin.triggers), ""))

    async def current_request(
        self, handle: str, run_id: str, *, is_yes: bool, by: str, shown: str
    ) -> str:
        if not run_id.startswith("approval-") or handle not in self._host.company().workspaces:
            return run_id
        # Imported here, so that loading this module does not load the tracker.
        from crewlet.features.landing.checks.consent import outdated

        return await outdated.current_request(
            self._host, handle, run_id, is_yes=is_yes, by=by, shown=shown
        )

    # -- automerge ----------------------------------------------------------------------

    def signer(self, caller: Caller) -> Giver | None:
        return signer_of(self._host.company(), caller)

    async def giver(self, caller: Caller, *, handle: str = "", key: str = "") -> Giver:
        if (giver := self.signer(caller)) is None:
            raise Refused("not_approver", f"{caller.user} is no approver, so cannot set automerge")
        item = await self.existing_item(key) if key else None
        if why := await self.why_it_covers_nothing(giver, handle, item):
            raise Refused("not_so", f"automerge would cover nothing: {why}")
        return giver

    async def existing_item(self, key: str) -> Detail:
        """Read the item, whatever its state. Raises Refused if there is none, and LogRefusal."""
        if (item := await read_item(self._host.state_logs, key)) is None:
            raise Refused("not_found", f"there is no item {key[:MAX_QUOTED_CHARS]!r}")
        return item

    async def why_it_covers_nothing(self, giver: Giver, handle: str, item: Detail | None) -> str:
        """Return why this person's `automerge` could merge no work, or '' if it could.

        It could if one of the seats that may do the work merges, and the giver is an approver of
        that seat. Those seats are `handle` (by default the item's assignee) and the assignees of
        the item's parts. A seat that manages others, or has no repository, may pass its work on, so
        then all seats count.
        """
        company = self._host.company()
        handle = handle or (item and item.assignee) or ""
        seat = company.seat(handle)
        spec = company.workspaces.get(handle)
        seats = list(company.workspaces)
        if seat is not None and not seat.manages and spec is not None and spec.repo:
            around = await read_surroundings(self._host.state_logs, item.key) if item else None
            seats = [handle, *(around.part_seats if around else ())]
        merging = [
            one for one in seats if one in company.workspaces and company.workspaces[one].merges
        ]
        if not merging:
            return f"{seats[0] if len(seats) == 1 else 'each seat'} has `workspace.merge: off`"
        if not any([await may_approve(self._host, giver, one, exact=True) for one in merging]):
            return f"{giver.name} is no approver of {' or '.join(merging[:5])}"
        return ""

    async def automerge_item(self, key: str, giver: Giver, position: int = 0) -> None:
        item = await self.existing_item(key)
        now = self._host.clock.now()
        position = position or await self._latest_position()
        act = Act(effect="automerge", by=giver.name, at=now, position=position, giver=giver)
        await self.recorder.record_on_item(item.id, act)

    async def _latest_position(self) -> int:
        """Return the position of the tracker's last change.

        The item's own last change would not do: a newer comment on its goal or on a part would
        then count as later than the `automerge`, and end it.
        """
        # Imported here, so that loading this module does not load the tracker.
        from crewlet.features.landing.checks.people.tracker_reader import TrackerReader

        return await TrackerReader(self._host, exact=True).latest_position()

    async def automerge_run(self, run: Run, giver: Giver) -> None:
        await self.automerge_in(run.handle, await self._conversation_of(run), giver)

    async def automerge_in(self, handle: str, conversation: str, giver: Giver) -> None:
        """Set `automerge` on a conversation, or on the item if its name is `TRACKER:KEY`."""
        kind, _, key = conversation.partition(":")
        if kind == TRACKER:
            await self.automerge_item(key, giver)
            return
        act = Act(effect="automerge", by=giver.name, at=self._host.clock.now(), giver=giver)
        await self.recorder.record(handle, conversation, act)


def _needs_record(run: Run, verdict: Verdict) -> bool:
    """Whether this answer to an agent's request must be stored here as a possible objection.

    Each answer to a question may object, and so may a reason for refusing a tool call. In a chat,
    an answer with a text reaches the seat as a message. It is recorded then, and not here.
    """
    assert run.request is not None
    if run.request.tool == PLAN:  # the tracker records each answer to a plan
        return False
    if not verdict.text:
        return run.request.kind == "question"
    conversation = run.origin.conversation_identity
    return not conversation or conversation.startswith(f"{TRACKER}:")


def conversations_of(landing: Landing) -> list[str]:
    """Return the conversations that store a person's decision on this branch.

    Those are the items that the agent has called finished, else all items of the branch, else the
    conversation of its last turn.
    """
    return [f"{TRACKER}:{key}" for key in landing.claimed_states or landing.keys] or [
        landing.last_turn.conversation
    ]
