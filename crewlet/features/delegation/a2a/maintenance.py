"""The singleton that finishes, expires and deletes channels for the whole fleet.

A channel is the record of one seat's question to another. A crash may leave it with an answer that
was never delivered, or with none at all.

The sweep runs every 15 minutes and whenever a question or a reply becomes a dead letter. It also
checks each answer that has not been delivered within 20 s.
"""

import asyncio
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import msgspec
import structlog
from msgspec import Struct

from actors.fleet.lease import SeatLease
from actors.ports import BrokerError
from actors.retry import level_of
from crewlet import topics
from crewlet.broker.coordination.store import CHANNELS, Entry, Watch
from crewlet.broker.dead_letter_reads import event_of, letter_heads
from crewlet.broker.port import Subscription
from crewlet.common.chores import Chore
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.features.delegation.a2a.backlog import Backlog, backlog_of
from crewlet.features.delegation.a2a.channel import AnswerStored, ChannelReply
from crewlet.features.delegation.a2a.closing import format_error
from crewlet.features.delegation.a2a.maintenance_rules import (
    IDLE,
    LATE_ANSWER_S,
    MAX_LATE_CHECKS,
    SWEEP_S,
    Facts,
    GiveUp,
    due,
)
from crewlet.features.delegation.a2a.replies import ReplyOutbox
from crewlet.features.delegation.a2a.store import ChannelStore, StoredChannel
from crewlet.framework.feature import Host
from crewlet.turns.inquiries.rules import request_id
from crewlet.turns.inquiries.store import InquiryStore
from crewlet.turns.runs.events import ENDS, triggers_of
from crewlet.turns.runs.store import RunStore

DEAD_LETTER_PAUSE_S: Final = 1.0
"""The pause after a dead-letter broadcast. The broadcast arrives before the dead letter can be
read, and more usually follow."""

_CHANNEL_FIELD: Final = b'"channel_id"'
"""A question and a reply have this field, and so has the end of a run for a question."""

log = structlog.get_logger(__name__)


class _State(Struct):
    """The only field of a channel that the watch needs."""

    state: str = ""


class UndeliveredReplies:
    """Tracks the channels whose answer is stored but not delivered, and when to check each."""

    def __init__(self) -> None:
        # By channel id: the monotonic time of its next check, and the number of checks so far.
        self._waiting: dict[str, tuple[float, int]] = {}

    def heard(self, entry: Entry, now: float) -> None:
        """Note a channel's current state. A channel that is already tracked keeps its due time."""
        if not entry.gone and _is_answered(entry.value):
            self._waiting.setdefault(entry.key, (now + LATE_ANSWER_S, 0))
        else:
            self._waiting.pop(entry.key, None)

    def due(self, now: float) -> list[str]:
        """The channels to check now. Each is due every LATE_ANSWER_S, up to MAX_LATE_CHECKS."""
        found = [id for id, (at, _) in self._waiting.items() if at <= now]
        for id in found:
            _, tries = self._waiting.pop(id)
            if tries + 1 < MAX_LATE_CHECKS:
                self._waiting[id] = (now + LATE_ANSWER_S, tries + 1)
        return found


def _is_answered(value: bytes) -> bool:
    try:
        return msgspec.json.decode(value, type=_State).state == "answered"
    except msgspec.MsgspecError:
        return False


class ChannelMaintenance:
    """Sweeps the channels. `run` is a singleton."""

    def __init__(self, host: Host, channels: ChannelStore, answering: ReplyOutbox) -> None:
        self._host = host
        self._company = host.company
        self._broker = host.broker
        self._clock = host.clock
        self._ledger = host.ledger
        self._retention = timedelta(hours=host.settings.stream.channel_retention_hours)
        self._runs = RunStore(host.store)
        self._inquiries = InquiryStore(host.store)
        self._channels = channels
        self._outbox = answering
        self._late = UndeliveredReplies()
        self._all_due_at = 0.0

    async def run(self, lease: SeatLease) -> None:
        """Sweep until cancelled."""
        chore = Chore(
            "channels", partial(self._sweep, lease), LATE_ANSWER_S, linger_s=DEAD_LETTER_PAUSE_S
        )
        self._late = UndeliveredReplies()
        self._all_due_at = 0.0
        listening = [await self._subscribe_to_dead_letters(chore.wake), await self._watch_answers()]
        try:
            await self._host.chores.run(chore)
        finally:
            for each in filter(None, listening):
                await each.close()

    async def _sweep(self, lease: SeatLease) -> None:
        """Between two sweeps of all channels, check only those with late answers."""
        now = self._clock.monotonic()
        if now >= self._all_due_at:
            self._all_due_at = now + SWEEP_S
            await self.look(lease)
        elif late := self._late.due(now):
            await self.look(lease, late)

    async def look(self, lease: SeatLease, only: Sequence[str] | None = None) -> None:
        """Sweep all channels, or `only` these. A failure on one does not block the others."""
        if only is None:
            stored = await self._channels.all()
        else:
            stored = [one for id in only if (one := await self._channels.get(id)) is not None]
        waiting = any(one.channel.closed_at is None for one in stored)
        # Read the mailboxes first. A turn stores its run or inquiry before its message leaves the
        # mailbox, so in this order one of the reads sees the question.
        backlogs = await self._backlogs(stored)
        dead = await self._dead_letter_reasons() if waiting else {}
        worked = await self._last_run_activity() if waiting else {}
        for one in stored:
            try:
                facts = await self._facts(one, dead, worked, backlogs)
                if not lease.may_start(self._clock.monotonic()):
                    return  # another node may be the singleton by now
                await self._maintain(one, facts)
            except (BrokerError, CrewletError) as error:
                log.log(
                    level_of(error),
                    "channel_not_swept",
                    channel=one.channel.id,
                    error=format_error(error),
                )

    async def _maintain(self, stored: StoredChannel, facts: Facts) -> None:
        """Do what `maintenance_rules.due` decides for one channel."""
        channel = stored.channel
        match due(channel, facts, self._retention):
            case "deliver" | "announce":
                await self._outbox.go_on(channel)
            case "forget":
                await self._channels.forget(channel.id)
            case GiveUp(why=why):
                reply = ChannelReply(text=why, at=facts.now, trace=channel.trace)
                given_up = await self._channels.advance_as_seen(stored, AnswerStored(reply))
                if given_up is not None:  # None: an answer has just arrived
                    log.info("ask_given_up", channel=channel.id, seat=channel.asker, why=why)
                    await self._outbox.go_on(given_up)

    async def _facts(
        self,
        stored: StoredChannel,
        dead_reasons: Mapping[str, str],
        run_activity: Mapping[str, datetime],
        backlogs: Mapping[str, Backlog],
    ) -> Facts:
        """Collect what `maintenance_rules.due` needs to know about one channel.

        The mappings are the results of `_dead_letter_reasons`, `_last_run_activity` and
        `_backlogs`. The target may have asked other seats in turn, so their replies and channels
        count too.
        """
        channel = stored.channel
        now = self._clock.now()
        if channel.closed_at is not None:
            return Facts(now)
        # `proof` is an event's id. Once the ledger has it, the answering turn has completed.
        proof = channel.reply.proof if channel.reply is not None else ""
        seat = self._company().seat(channel.target)
        request = request_id(channel.id)
        inquiries = await self._inquiries.of(channel.target, [request])
        needed_events = [request, *(id for one in inquiries for id in one.due)]
        active_until = [run_activity[id] for id in needed_events if id in run_activity]
        for question in (each for one in inquiries for each in one.questions):
            if (sub_question := await self._channels.get(question.channel)) is not None:
                active_until.append(sub_question.channel.closed_at or now)
        return Facts(
            now=now,
            completed=bool(proof) and await self._ledger.has(channel.target, proof),
            dead=next((dead_reasons[id] for id in needed_events if id in dead_reasons), None),
            gone=seat is None or not seat.is_agent,
            worked_until=max(active_until, default=None),
            is_queued=backlogs.get(channel.target, Backlog(is_partial=True)).may_have(
                needed_events
            ),
        )

    async def _backlogs(self, stored: Sequence[StoredChannel]) -> dict[str, Backlog]:
        """Read the waiting messages of each seat that has a question old enough to expire."""
        now = self._clock.now()
        waiting = (one.channel for one in stored if one.channel.closed_at is None)
        targets = {one.target for one in waiting if now - one.quiet_since >= IDLE}
        return {handle: await backlog_of(self._host, handle) for handle in sorted(targets)}

    async def _last_run_activity(self) -> dict[str, datetime]:
        """Map the id of each message that started a long run to when that run was last active."""
        found: dict[str, datetime] = {}
        for stored in await self._runs.list():
            run = stored.run
            until = run.end.at if run.over and run.end is not None else self._clock.now()
            for id in run.origin.triggers:
                found[id] = max(until, found.get(id, until))
        return found

    async def _watch_answers(self) -> Watch | None:
        """Watch for stored answers. The next sweep finds any that the watch misses."""

        def on_entry(entry: Entry) -> None:
            self._late.heard(entry, self._clock.monotonic())

        try:
            return await self._broker.store.watch(CHANNELS, "", on_entry)
        except StoreUnavailable as error:
            log.log(level_of(error), "channels_not_watched", error=format_error(error))
            return None

    # -- dead letters -----------------------------------------------------------------

    async def _dead_letter_reasons(self) -> dict[str, str]:
        """The reason of each dead letter, by the id of its event and of those that it resumes."""
        reasons = {}
        for head in reversed(await letter_heads(self._broker)):
            reasons[head.event.id] = head.reason
            letter = await self._broker.dead_letter(head.id) if head.event.type in ENDS else None
            if letter is not None and (event := event_of(letter)) is not None:
                reasons |= dict.fromkeys(triggers_of([event]), head.reason)
        return reasons

    async def _subscribe_to_dead_letters(self, wake: asyncio.Event) -> Subscription | None:
        """Subscribe to dead letters. Best effort: the next sweep finds any that are missed."""

        def on_dead_letter(_: str, body: bytes) -> None:
            if _CHANNEL_FIELD in body:
                self._all_due_at = 0.0
                wake.set()

        try:
            return await self._broker.subscribe(topics.DEAD_LETTERS, on_dead_letter)
        except BrokerError as error:
            log.log(level_of(error), "dead_letters_not_subscribed", error=format_error(error))
            return None
