"""The pipeline stage that stops agents who keep waking one another in a conversation.

Suppose two agents answer each other's comments without end. The conversation's row in the store
lists the causes: the ids of the comments that have woken a seat. An act of a person, or a change of
state, clears the list.

At the limit, the row names one seat, which asks a person whether to go on. That request is stored
as a `Run`. Until the answer, the conversation's messages for all seats are moved into that run. A
yes returns them to their inboxes.
"""

import hashlib
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final

import msgspec
import structlog
from msgspec import Struct
from msgspec.structs import replace

from actors.delivery import Defer, Nak
from actors.retry import level_of
from crewlet.broker.coordination.store import FOLLOWERS
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.queue.decode import conversation_identity, event_of, partition_key
from crewlet.company import Company
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, types
from crewlet.features.approvals.answers import decide
from crewlet.features.approvals.approvals import run_id_of
from crewlet.framework.feature import Host
from crewlet.inbound.acts import act_of
from crewlet.inbound.followers import FIRST
from crewlet.inbound.last_comment import last_comment
from crewlet.sources import Notification, native
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.active import NoRun
from crewlet.turns.runs.events import ENDS, RELEASED, serialize_held
from crewlet.turns.runs.request import Request, Verdict
from crewlet.turns.runs.state_machine import Held, IllegalInput, Origin, Run

MAX_HELD_BYTES: Final = 3 * 1024 * 1024
"""The most bytes of held events. Even when escaped, they must fit into one row of the store."""

DEFER_REASON: Final = "the loop guard could not store the messages that it holds"
DEFER_S: Final = 1.0

ASKER_TIMEOUT: Final = timedelta(seconds=30)
"""If the seat that the row names has not asked by then, another seat asks."""

_ASKER_PREFIX: Final = "asks "
"""The prefix of the row's entry that names the asking seat. All other entries are causes."""

_FAILED_CI_PREFIX: Final = "ci "
"""The prefix of a cause that is a failed run of CI."""

_FILED_CAUSE: Final = "filed"
"""The cause that is stored when a chain of filed items is held and there is no other."""

CAUSES: Final = StoreTable(FOLLOWERS, "loop.{conversation}", list[str], erasure="no_text")

log = structlog.get_logger(__name__)


class Wake(Struct, frozen=True, kw_only=True):
    """What a message means for its conversation's count.

    - `cause`: the id of an agent's comment, or of its asking turn. Wakes with one cause count once.
    - `resets`: a person acted, or the state changed.
    - `person`: the human seat or the operator that acted.
    - `outsider`: a vendor's user without a seat acted.
    - `by_bot`: another company's bot has commented. That counts if it follows an agent's comment.
    - `keeps_ci`: an agent or a bot changed the state. Failed CI runs then stay counted, or the push
      before each of them would reset the count.
    - `filed_in_a_row`: for a new item, the length of the chain of items that agents have filed for
      one another, up to this one.
    """

    conversation: str = ""
    cause: str = ""
    resets: bool = False
    person: str = ""
    outsider: bool = False
    by_bot: bool = False
    keeps_ci: bool = False
    filed_in_a_row: int = 0


def wake_of(event: Event, company: Company) -> Wake:
    """Classify a message. An ask belongs to the conversation of the asking turn's work item."""
    conversation = conversation_identity(event)
    if event.type == types.A2A_REQUEST and (item := event.value("work_item", dict, {})):
        conversation = f"{item.get('backend')}:{item.get('id')}"
    if not conversation or event.type in ENDS:
        return Wake()
    if event.extra(RELEASED, str, ""):
        return Wake(conversation=conversation, resets=True)
    if event.type == types.A2A_REQUEST:
        return Wake(conversation=conversation, cause=event.parent_turn_id or event.id)
    act = act_of(event, company)
    if act is None or (act.is_bot and act.is_talk and not act.agent):
        return Wake(conversation=conversation, by_bot=act is not None)
    if act.failed_ci:
        return Wake(conversation=conversation, cause=_FAILED_CI_PREFIX + act.id)
    if act.agent and act.is_talk:
        return Wake(conversation=conversation, cause=act.id, filed_in_a_row=_filed_in_a_row(event))
    person = act.person or act.operator
    outsider = not (act.agent or person or act.is_bot)
    return Wake(
        conversation=conversation,
        resets=True,
        person=person,
        outsider=outsider,
        keeps_ci=not (person or outsider),
        filed_in_a_row=_filed_in_a_row(event),
    )


def _filed_in_a_row(event: Event) -> int:
    found = event.value("notification", Notification, None)
    return 0 if found is None else native.filed_in_a_row(found.source, found.metadata)


def _is_one_too_many(wake: Wake, limit: int) -> bool:
    """Whether a chain of items that agents filed for one another must ask a person now.

    With a limit of 10, that is at the 11th item, and after a yes again at the 21st.
    """
    return wake.filed_in_a_row > limit and (wake.filed_in_a_row - 1) % limit == 0


def counted(causes: Sequence[str], wakes: Sequence[Wake], limit: int) -> tuple[list[str], bool]:
    """Return the conversation's causes after a turn for `wakes`, and whether it may run.

    A turn adds at most one cause. It may not run if it has a new cause and the list already has
    `limit`.
    """
    if any(wake.resets and not wake.keeps_ci for wake in wakes):
        return [], True
    if limit and any(_is_one_too_many(wake, limit) for wake in wakes):
        return [*causes] or [_FILED_CAUSE], False  # the asker is stored only beside a cause
    failures = [wake for wake in wakes if wake.cause.startswith(_FAILED_CI_PREFIX)]
    if any(wake.resets for wake in wakes):
        # An agent or a bot has changed the state. That clears all causes but the failed CI runs.
        causes = [cause for cause in causes if cause.startswith(_FAILED_CI_PREFIX)]
        wakes = failures
    # If CI has failed, that is the turn's cause, because it outlasts a change of state.
    new = [wake.cause for wake in failures or wakes if wake.cause and wake.cause not in causes]
    if new and len(causes) >= limit:
        return list(causes), False
    return [*causes, *new[-1:]], True


class Asker(Struct, frozen=True):
    """The seat that asks a person about a loop.

    It is stored in the list of causes, with a prefix.
    """

    handle: str
    since: datetime

    def stored(self) -> str:
        return _ASKER_PREFIX + msgspec.json.encode(self).decode()


def _causes_and_asker(row: Sequence[str]) -> tuple[list[str], Asker | None]:
    named = (one.removeprefix(_ASKER_PREFIX) for one in row if one.startswith(_ASKER_PREFIX))
    asker = next((msgspec.json.decode(one, type=Asker) for one in named), None)
    return [one for one in row if not one.startswith(_ASKER_PREFIX)], asker


def _has_nothing_to_reset(work: PendingTurn, wakes: dict[str, Wake]) -> bool:
    """Whether the turn is only for the act that began its conversation, so that it needs no read.

    If the conversation has a count already, that is from later wakes, which this act must not
    reset.
    """
    is_first = all(event_of(one).extra(FIRST, bool, False) for one in work.messages)
    return is_first and all(wake.resets and not wake.filed_in_a_row for wake in wakes.values())


class LoopGuard:
    """Counts a turn, and holds its messages if the conversation is at its limit.

    A turn without a conversation costs no I/O, and one that a person woke usually one read.
    """

    def __init__(self, host: Host) -> None:
        self._runs = host.runs
        self._store = host.store
        self._company = host.company
        self._clock = host.clock
        self._node_id = host.node_id

    async def __call__(self, work: PendingTurn) -> Defer | Nak | None:
        company = self._company()
        wakes = {one.id: wake_of(event_of(one), company) for one in work.messages}
        wakes = {id: wake for id, wake in wakes.items() if wake.conversation}
        if not wakes:
            return None
        conversation = next(iter(wakes.values())).conversation
        run_id = run_id_of("loop", work.seat.handle, conversation)
        waiting = (run for run in self._runs.of(work.seat.handle, waits=False) if not run.over)
        run = next((run for run in waiting if run.run_id == run_id), None)
        if run is None and _has_nothing_to_reset(work, wakes):
            return None
        try:
            if run is None:
                found = await self._admit_or_find_run(work, conversation, wakes)
                if not isinstance(found, Run):
                    return found
                run = found
            return await self._hold(work, run, conversation, wakes)
        except (StoreUnavailable, NoRun, IllegalInput) as error:
            log.log(level_of(error), "loop_not_held", seat=work.seat.handle, error=str(error))
            return Defer(DEFER_REASON, retry_after_s=DEFER_S)

    async def _admit_or_find_run(
        self, work: PendingTurn, conversation: str, wakes: dict[str, Wake]
    ) -> Run | Defer | None:
        """Count the turn. Return None if it may run, or else the run that holds the conversation.

        Return Defer if another seat is about to open that run.
        """
        this_seat = Asker(work.seat.handle, self._clock.now())
        outdated_asker = None
        while (
            asker := await self._count(conversation, wakes, this_seat, outdated_asker)
        ) is not None:
            if asker == this_seat:
                last = [one for one in work.messages if one.id in wakes][-1]
                return await self._ask(work, conversation, event_of(last))
            run = await self._runs.find(asker.handle, run_id_of("loop", asker.handle, conversation))
            if run is not None and not run.over:
                return run
            # Wait for another seat that has yet to ask, but not for ever. Otherwise its entry is
            # outdated, and the next round replaces it. `this_seat.since` is the present time.
            has_asked = run is not None and run.opened_at >= asker.since
            if (
                not has_asked
                and asker.handle != this_seat.handle
                and this_seat.since < asker.since + ASKER_TIMEOUT
            ):
                return Defer(f"{asker.handle} is about to ask a person", retry_after_s=DEFER_S)
            outdated_asker = asker
        return None

    async def _count(
        self, conversation: str, by_id: dict[str, Wake], this_seat: Asker, outdated: Asker | None
    ) -> Asker | None:
        """Count the turn in the conversation's row. Return None if it may run, else who asks.

        That is the seat that the row names. If it names none, or the `outdated` one, it is
        `this_seat`. If the store does not answer, the turn runs uncounted.
        """
        limit = self._company().approvals.loop_guard
        wakes = list(by_id.values())
        if limit and any(wake.by_bot for wake in wakes):
            # A bot's comment counts as a reply to the last comment of an agent, if there is one.
            answered = await last_comment(self._store, conversation)
            cause = answered and f"reply to {answered}"
            wakes = [replace(wake, cause=cause) if wake.by_bot else wake for wake in wakes]
        if not limit or not any(wake.cause or wake.resets for wake in wakes):
            return None
        who_asks: Asker | None = None

        def change(before: list[str]) -> list[str]:
            nonlocal who_asks
            causes, asker = _causes_and_asker(before)
            after, admitted = counted(causes, wakes, limit)
            who_asks = None if admitted else this_seat if asker in (None, outdated) else asker
            if after and (kept := who_asks or asker):
                after.append(kept.stored())
            return after

        key = hashlib.sha256(conversation.encode()).hexdigest()[:32]
        try:
            await CAUSES.change(self._store, key, change, [])
        except UnreadableRow:
            # Letting the turn run would not do here, because the conversation would never be
            # counted again.
            raise
        except StoreUnavailable as error:
            log.warning("loop_not_counted", error=str(error))
            return None
        return who_asks

    async def _hold(
        self, work: PendingTurn, run: Run, conversation: str, wakes: dict[str, Wake]
    ) -> Nak | None:
        """Move the turn's messages into the run.

        If one is a person's act, that counts as a yes. The run ends, and the act returns to the
        inbox behind the messages that were held.
        """
        events = [event_of(one) for one in work.messages if one.id in wakes]
        held = tuple(serialize_held(work.seat.handle, event) for event in events)
        # Read the run again, because other seats add messages to it too.
        run = await self._runs.get(run.handle, run.run_id)
        assert run.request is not None
        # An outsider's act counts only if the run asks no particular people (`of`).
        human_wakes = [one for one in wakes.values() if one.person or (one.outsider and not run.of)]
        fits = sum(len(one.encode()) for one in (*run.request.held, *held)) <= MAX_HELD_BYTES
        if fits:
            run = await self._runs.apply(run, Held(held))
        if human_wakes or not self._company().approvals.loop_guard:
            by = human_wakes[0].person if human_wakes else ""
            await decide(
                self._runs, run, Verdict(answer="yes", at=self._clock.now(), by=by or "a person")
            )
        elif not fits:
            return Nak(f"the loop guard holds {conversation}, and run {run.run_id} is full")
        if fits:
            work.finish(list(wakes))
        return None

    async def _ask(self, work: PendingTurn, conversation: str, last: Event) -> Run:
        """Open the run that asks the approvers about the loop. `last` is the latest held event."""
        company = self._company()
        seat = work.seat
        fence = work.partition.fence
        log.warning("loop_held", seat=seat.handle, conversation=conversation)
        origin = Origin(
            turn_id="",
            node=self._node_id,
            epoch=0 if fence is None else fence.epoch,
            agent_id=seat.agent_id,
            partition_key=partition_key(last) or conversation,
            conversation_identity=conversation,
            traceparent=last.trace.traceparent,
        )
        times = f"{company.approvals.loop_guard} times in {conversation} without a person's act"
        what = f"Agents woke one another {times} or a change of state"
        if wake_of(last, company).cause.startswith(_FAILED_CI_PREFIX):
            what = f"CI has failed again. Agents were woken {times}"
        elif (filed := _filed_in_a_row(last)) > company.approvals.loop_guard:
            what = f"Agents have filed {filed} items in a row for one another, up to {conversation}"
        text = f"{what}, so they are held there. Yes resumes them; no drops the messages that wait."
        run_id = run_id_of("loop", seat.handle, conversation)
        of = company.approvers_of(seat.handle)
        return await self._runs.ask_person(
            seat.handle, run_id, origin, text, Request(kind="loop"), of=of
        )
