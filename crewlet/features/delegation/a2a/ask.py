"""Validates a question from one seat to another, opens its channel and publishes it once.

The `Channel` stores the question and, later, its reply.
"""

import asyncio
from collections.abc import Sequence
from contextlib import nullcontext, suppress
from itertools import takewhile
from typing import Final

import structlog
from msgspec.structs import replace

from actors.failpoints import reached
from actors.ports import NoMailbox
from crewlet import topics
from crewlet.broker.queue.decode import CHATS, VENDORS_CHATS
from crewlet.company import Company, Seat
from crewlet.errors import AskRefused, ReplyRefused
from crewlet.events import Event
from crewlet.events.bodies import TurnGuardBreach
from crewlet.events.ids import derived_id, work_key
from crewlet.features.delegation.a2a import events as wakes
from crewlet.features.delegation.a2a.channel import (
    AnswerStored,
    Channel,
    ChannelReply,
    Withdrawn,
    channel_id,
)
from crewlet.features.delegation.a2a.closing import ChannelCloser
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.framework.consent import consents_among
from crewlet.framework.feature import Host
from crewlet.framework.limitable import why_not_limitable
from crewlet.turns.context import AnswerRow, AskOrigin, OpenQuestion, Sending
from crewlet.turns.contract.turn import SeatView
from crewlet.turns.inquiries.rules import consult_channel, request_id
from crewlet.turns.runs.events import cancel_message

MAX_DEPTH: Final = 3
"""How often a piece of work may be delegated."""

MAX_BRIEF_BYTES: Final = 1024 * 1024
"""The same limit as for an answer. It keeps the event far below the largest event size."""

MAX_LISTED_SEATS: Final = 20
"""The most seats that a refusal lists as those that can be asked."""

log = structlog.get_logger(__name__)


def reachable(company: Company, handle: str) -> list[Seat]:
    """The other agent seats, nearest unit first. Equally near seats keep their file order."""
    mine = company.seat(handle)
    path = () if mine is None else mine.unit_path
    others = [seat for seat in company.agents() if seat.handle != handle]
    return sorted(others, key=lambda seat: -_common_prefix_length(path, seat.unit_path))


def _common_prefix_length(one: tuple[str, ...], other: tuple[str, ...]) -> int:
    """The length of the common prefix of two unit paths."""
    pairs = zip(one, other, strict=False)
    return sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], pairs))


def _is_for_chat(company: Company, asker: AskOrigin) -> bool:
    """Whether the question is asked for a chat, so that its turn may use a slot kept for chat.

    For a `background` seat, only a vendor's chat counts, and not a task that was sent to it.
    """
    seat = company.seat(asker.handle)
    chats = VENDORS_CHATS if seat is not None and seat.background else CHATS
    return asker.for_chat or asker.conversation.startswith(chats)


class AskService:
    """Implements `Asks`. It reads the current company for each question."""

    def __init__(self, host: Host, channels: ChannelStore, closing: ChannelCloser) -> None:
        self._company = host.company
        self._queue = host.queue
        self._clock = host.clock
        self._host = host
        self._channels = channels
        self._closing = closing

    async def ask(
        self,
        asker: AskOrigin,
        ordinal: int,
        handle: str,
        brief: str,
        sending: Sending = nullcontext,
    ) -> str:
        """Ask a question and return its channel id. See `crewlet.turns.context.QuestionSender`."""
        if why := self.refusal(asker, handle, brief):
            raise AskRefused(why)
        id = await self._channel_id(asker, handle, ordinal)
        return await self._open(self._new_channel(id, asker, handle, brief), sending)

    def refusal(self, asker: AskOrigin, handle: str, brief: str) -> str:
        """Return why the question is refused, or ''. A refusal at MAX_DEPTH is also recorded."""
        why = refusal(self._company(), asker, handle, _encodable(brief))
        if not why and asker.is_limited:
            return why_not_limitable(self._company(), handle, self._host.has_model(handle))
        if why and asker.depth >= MAX_DEPTH:
            self._record_depth_cap(asker, why)
        return why

    async def consult(self, asker: AskOrigin, handle: str, brief: str, answer: AnswerRow) -> None:
        if why := self.refusal(asker, handle, brief):
            raise AskRefused(why)
        channel = self._new_channel(consult_channel(answer.key), asker, handle, brief)
        await self._open(replace(channel, answer_row=answer), nullcontext)

    async def withdraw(self, answer_key: str, *, by: str) -> None:
        stored = await self._channels.get(consult_channel(answer_key))
        if stored is None or (channel := stored.channel).state == "closed":
            return
        now = self._clock.now()
        with suppress(NoMailbox):
            cancel = cancel_message(request_id(channel.id), by, now)
            await self._queue.publish(topics.control(channel.target), cancel)
        reply = ChannelReply(text="its asker's task was cancelled", at=now, trace=channel.trace)
        with suppress(ReplyRefused):  # an erasure has deleted it
            channel, _ = await self._channels.advance(channel.id, AnswerStored(reply))
            if channel.state == "answered":
                await self._closing.deliver(channel)

    def _new_channel(self, id: str, asker: AskOrigin, handle: str, brief: str) -> Channel:
        return Channel(
            id=id,
            asker=asker.handle,
            target=handle,
            brief=_encodable(brief),
            opened_at=self._clock.now(),
            trace=asker.trace.child(),
            depth=asker.depth + 1,
            chain=(*asker.chain, asker.handle),
            turn_id=asker.turn_id,
            work_key=asker.work_key,
            asked_in=asker.conversation,
            work_item=asker.work_item,
            for_chat=_is_for_chat(self._company(), asker),
            outsider=asker.outsider,
            tasks=asker.tasks,
            root=asker.root,
        )

    async def _open(self, wanted: Channel, sending: Sending) -> str:
        """Store the channel unless it exists, publish its question, and return its id."""
        await consents_among(self._host.provided()).before_asking(wanted.turn_id, wanted.id)
        channel, is_new = await self._channels.open(wanted)
        reached("after_channel_opened")
        async with sending(channel.id):
            if channel.state == "open":
                await self._publish(channel)
            elif channel.state == "closed" and channel.reply is None:
                raise AskRefused(channel.reason)
        if not is_new:
            log.info(
                "question_already_asked", channel=channel.id, seat=wanted.asker, turn=wanted.turn_id
            )
        return channel.id

    async def open_questions(self, handle: str) -> list[OpenQuestion]:
        """Return the seat's questions that have no answer yet, oldest first."""
        channels = [one.channel for one in await self._channels.all()]
        now = self._clock.now()
        return [
            OpenQuestion(one.id, one.target, max(0.0, (now - one.opened_at).total_seconds()))
            for one in sorted(channels, key=lambda one: one.opened_at)
            if one.asker == handle and one.state == "open"
        ]

    def colleagues(self, asker: AskOrigin) -> Sequence[SeatView]:
        """The seats that this turn may ask; none at the delegation limit."""
        if asker.depth >= MAX_DEPTH:
            return ()
        seats = reachable(self._company(), asker.handle)
        return [SeatView(handle=s.handle, name=s.name, unit=s.unit, goal=s.goal) for s in seats]

    def _record_depth_cap(self, asker: AskOrigin, reason: str) -> None:
        """Record, once for each turn, that a question was refused at MAX_DEPTH."""
        seat = self._company().seat(asker.handle)
        body = TurnGuardBreach(
            turn_id=asker.turn_id,
            agent_id="" if seat is None else seat.agent_id,
            agent_role=asker.handle,
            triggers=asker.triggers,
            guard="depth_cap",
            reason=reason,
            conversation_key=asker.conversation,
        )
        id = derived_id(asker.turn_id, body.guard)
        trace = asker.trace.child()
        event = Event.new(body.TYPE, id=id, at=self._clock.now(), trace=trace, body=body)
        self._queue.record_soon(event)

    async def _channel_id(self, asker: AskOrigin, handle: str, ordinal: int) -> str:
        """Return the id of the channel that an earlier attempt opened, or else a new one.

        A rerun may have more or fewer events than the first attempt. So an id derives from a single
        event, and the id for each of the turn's events is looked up. So is the id for the whole
        set, which a stored channel may have. Inside a step, the id derives from the step alone.
        """
        if asker.step:
            return channel_id(asker.handle, asker.step, handle, ordinal)
        keys = dict.fromkeys([*(work_key([id]) for id in asker.triggers), asker.work_key])
        ids = [channel_id(asker.handle, key, handle, ordinal) for key in keys]
        if len(ids) == 1:
            return ids[0]
        stored = await asyncio.gather(*(self._channels.get(id) for id in ids))
        return next((one.channel.id for one in stored if one is not None), ids[0])

    async def _publish(self, channel: Channel) -> None:
        """Publish the question from its stored channel.

        This is also done for an existing channel, because the attempt that opened it may have died
        before publishing.
        """
        for event in (wakes.opened(channel), wakes.asked(channel)):
            if channel.answer_row is None:
                await self._queue.record(event)
            else:  # `consult` may ask hundreds of colleagues, so it does not wait for these writes
                self._queue.record_soon(event)
        try:
            await self._queue.publish(topics.inbox(channel.target), wakes.request(channel))
        except NoMailbox:
            why = (
                f"{channel.target} has no mailbox, so it cannot be asked: "
                f"`crewlet seat attach {channel.target}` makes one"
            )
            await self._closing.end(channel.id, Withdrawn(self._clock.now(), why))
            raise AskRefused(why) from None
        reached("after_request_published")


def _encodable(text: str) -> str:
    return text.encode("utf-8", "replace").decode()


def refusal(company: Company, asker: AskOrigin, handle: str, brief: str) -> str:
    """Why the question is refused and what to do instead; empty if it is allowed."""
    seat = company.seat(handle)
    if seat is None or not seat.is_agent:
        known = ", ".join(s.handle for s in reachable(company, asker.handle)[:MAX_LISTED_SEATS])
        what = "is a human, whom no turn wakes" if seat else "is no seat of this company"
        return f"{handle[:64]!r} {what}; you may ask: {known or 'no seat'}"
    if handle == asker.handle:
        return f"{handle} would ask itself: do it in this turn"
    if asker.depth >= MAX_DEPTH:
        path = " -> ".join((*asker.chain, asker.handle))
        return (
            f"this work was handed on {asker.depth} times ({path}), and {MAX_DEPTH} is the most: "
            "finish it with what you have"
        )
    if not brief.strip():
        return "the question is empty: say what you want to know"
    if len(brief.encode()) > MAX_BRIEF_BYTES:
        return f"the question is longer than {MAX_BRIEF_BYTES} bytes: say where the rest is"
    return ""
