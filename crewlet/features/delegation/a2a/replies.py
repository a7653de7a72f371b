"""Returns a turn's final text to the colleague that asked the question.

If A asks B, a `Channel` stores the question and its answer. That is normally the text of B's turn.

If B first asks C, B's turn ends without an answer for A. An `Inquiry` then records that A's
question, one of its `callers`, still waits. A gets the answer of the later turn of B that ends that
inquiry. Likewise, if B's turn starts a long run, A gets the answer of the turn after its end.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Final

import structlog
from msgspec.structs import replace

from actors.delivery import ReceivedMessage
from actors.failpoints import reached
from actors.ports import BrokerError
from crewlet.broker.queue.decode import event_of
from crewlet.company import Company
from crewlet.errors import CrewletError, ReplyRefused
from crewlet.events import types
from crewlet.events.ids import is_derived, is_named, work_key
from crewlet.features.delegation.a2a.channel import (
    AnswerStored,
    Channel,
    ChannelReply,
    too_late_message,
)
from crewlet.features.delegation.a2a.closing import ChannelCloser, format_error
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.turns.attempt import FINISHED
from crewlet.turns.hooks import CompletedTurn
from crewlet.turns.inquiries.rules import Inquiry, request_id
from crewlet.turns.ledger.store import Result, resumed_key
from crewlet.turns.runs.events import REPLAYS, woken_task
from crewlet.turns.settling.settler import reply_text

REFUSAL_PREFIX: Final = "its answer was not taken: "

log = structlog.get_logger(__name__)


def _ledger_id_of(message: ReceivedMessage) -> str:
    """Return the id under which the ledger records that this message's turn has answered."""
    return resumed_key(task) if (task := woken_task(event_of(message))) else message.id


class ReplyOutbox:
    """Stores answers in their channel (`keep`), and sends them once the turn is complete (`send`).

    Only what the channel holds is sent, so the answer of a node that has lost the seat is never
    sent. Both methods may be repeated, also by a rerun of the turn. Each returns why an asker does
    not get its answer, or ''. If `keep` raises StoreUnavailable, the turn must not complete.
    """

    def __init__(
        self,
        channels: ChannelStore,
        closing: ChannelCloser,
        company: Callable[[], Company],
    ) -> None:
        self._company = company
        self._channels = channels
        self._closing = closing

    async def keep(self, finished: CompletedTurn) -> str:
        """Store the answer. Returns the reason if the channel refuses it.

        A rerun would not help, so the reason only goes into the turn's completion event.
        """
        channel_ids = await self._channels_answered_by(
            finished.handle, finished.messages, finished.inquiries
        )
        refusals = [await self._store_answer(finished, channel) for channel in channel_ids]
        for channel, result in await self._channels_of_ended_inquiries(
            finished.handle, finished.inquiries
        ):
            text = self._text_of(result, finished, channel)
            refusals.append(
                await self._store_answer(replace(finished, answer=text, result=result), channel.id)
            )
        return "; ".join(filter(None, refusals))

    def _text_of(self, result: Result, finished: CompletedTurn, channel: Channel) -> str:
        """Return the text that the asker gets for the result of an inquiry."""
        if result.outcome == FINISHED:
            return reply_text(self._company(), channel.asker, result.answer, result.work)
        if finished.result is not None and finished.result.outcome == result.outcome:
            return finished.answer  # it says who stopped the turn, or why it was given up
        return f"given up: {result.reason or 'the turn was stopped'}"

    async def _store_answer(self, finished: CompletedTurn, channel_id: str) -> str:
        """Store the turn's answer in one channel. Return why it is refused, or ''."""
        reply = ChannelReply(
            text=finished.answer,
            at=finished.at,
            trace=finished.trace,
            by=finished.handle,
            turn_id=finished.turn_id,
            work_key=work_key(message.id for message in finished.messages),
            epoch=finished.epoch,
            proof=_ledger_id_of(finished.messages[0]),
            has_failed=finished.result is not None and finished.result.outcome != FINISHED,
        )
        try:
            await self._channels.advance(channel_id, AnswerStored(reply))
        except ReplyRefused as refusal:
            log.warning("answer_refused", seat=finished.handle, error=str(refusal))
            return f"{REFUSAL_PREFIX}{refusal}"
        reached("after_answer_kept")
        return ""

    async def send(
        self, handle: str, messages: Sequence[ReceivedMessage], *inquiries: Inquiry
    ) -> str:
        """Send the stored answers.

        An error is only logged. The question's next delivery, or the periodic sweep, sends them
        then.
        """
        try:
            channels = await self._channels_answered_by(handle, messages, inquiries)
            channels += [
                channel.id
                for channel, _ in await self._channels_of_ended_inquiries(handle, inquiries)
            ]
            sent = [
                await self._send(handle, channel, [*map(_ledger_id_of, messages)])
                for channel in channels
            ]
        except (BrokerError, CrewletError) as error:
            log.warning("answer_not_sent", seat=handle, error=format_error(error))
            return ""
        return "; ".join(filter(None, sent))

    async def _send(self, handle: str, channel_id: str, handled_ids: Sequence[str]) -> str:
        """Deliver one channel's stored answer. Return why the asker does not get it, or ''.

        `handled_ids` has the ids of the messages that the completed turn has handled.
        """
        stored = await self._channels.get(channel_id)
        if stored is None or stored.channel.target != handle:
            return ""
        channel = stored.channel
        reply = stored.channel.reply
        if channel.state == "answered" and reply and reply.by and reply.proof not in handled_ids:
            # `proof` is the id of a message of the turn that stored the answer. So that was another
            # turn, which has resumed the work and is not complete yet.
            return ""
        await self.go_on(channel)
        # The question may have expired between `keep` and the end of the turn.
        return f"{REFUSAL_PREFIX}{too_late_message(channel)}" if channel.given_up else ""

    async def go_on(self, channel: Channel) -> None:
        """Do the remaining steps for a channel whose answering turn has completed."""
        if channel.state == "answered":
            await self._closing.deliver(channel)
        elif channel.state == "closed":
            await self._closing.announce(channel)

    async def _channels_answered_by(
        self, handle: str, messages: Sequence[ReceivedMessage], inquiries: Sequence[Inquiry]
    ) -> list[str]:
        """Return the ids of the channels that get this turn's own answer.

        Those are the questions among its messages, and the questions that started a long run whose
        end is among them. A question that waits for one of the `inquiries` is left out.
        """
        events = [event_of(message) for message in messages]
        channel_ids = [
            e.value("channel_id", str, "") for e in events if e.type == types.A2A_REQUEST
        ]
        ends = [e for e in events if e.type in (types.RUN_COMPLETED, types.RUN_FAILED)]
        trigger_ids: set[str] = set()
        for end in ends:
            triggers = end.value("triggers", tuple[str, ...], ())
            if REPLAYS in end.payload and len(triggers) == 1:  # spares a read of all channels
                channel_ids += filter(None, [end.value("channel_id", str, "")])
            else:
                trigger_ids.update(triggers)
        if trigger_ids:
            channel_ids += [
                channel.id for channel in await self._channels_of_requests(handle, trigger_ids)
            ]
        return [
            id for id in channel_ids if not any(request_id(id) in one.callers for one in inquiries)
        ]

    async def _channels_of_ended_inquiries(
        self, handle: str, inquiries: Sequence[Inquiry]
    ) -> list[tuple[Channel, Result]]:
        """Return each channel whose inquiry has ended, with the inquiry's result."""
        return [
            (channel, one.result)
            for one in inquiries
            if one.result is not None
            for channel in await self._channels_of_inquiry(handle, one)
        ]

    async def _channels_of_inquiry(self, handle: str, inquiry: Inquiry) -> list[Channel]:
        """Return the channels of the questions that wait for this inquiry."""
        if inquiry.channel:
            stored = await self._channels.get(inquiry.channel)
            return [] if stored is None else [stored.channel]
        # Only a derived id can be that of a colleague's question. Without one, skip the read.
        if any(is_derived(id) and not is_named(id) for id in inquiry.callers):
            return await self._channels_of_requests(handle, inquiry.callers)
        return []

    async def _channels_of_requests(self, handle: str, ids: Collection[str]) -> list[Channel]:
        """Return the channels of the questions to `handle` whose request events have these ids."""
        channels = (stored.channel for stored in await self._channels.all())
        return [one for one in channels if one.target == handle and request_id(one.id) in ids]
