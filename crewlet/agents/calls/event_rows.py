"""Writes a turn's new events into its conversation log, and says how far they can be trusted.

A model takes trusted events as instructions. It gets all others as data, followed by the words that
a person of the company has written in them.
"""

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from crewlet.agents.conversation.memory import orders
from crewlet.agents.conversation.memory.background import ISSUE_EDITED, rows_after, rows_before
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.origins import Origin
from crewlet.agents.conversation.rows import (
    Events,
    Note,
    Row,
)
from crewlet.agents.prompt import words_text
from crewlet.agents.services import agents_of
from crewlet.agents.trust.exposure import advice_in, are_trusted, words_in, words_of_verdict
from crewlet.agents.trust.insiders import from_insiders
from crewlet.events.ids import is_named
from crewlet.turns.context import (
    asked_for,
    conversation_in,
    node_context,
)
from crewlet.turns.contract.turn import Turn, TurnEvent
from crewlet.turns.messages.outsiders import OUTSIDER, is_marked

LAST_REPLY: Final = (
    "No further reply is due. Only the answer that you give now is delivered to whoever asked you, "
    "so make it complete, and repeat what you said earlier if it still holds."
)


class EventRows:
    """Builds the rows for the events of `turn`. `origin` has the log that the turn continues."""

    def __init__(
        self, turn: Turn, log: ConversationLog, origin: Origin, *, for_model: bool
    ) -> None:
        self._turn = turn
        self._log = log
        self._origin = origin
        self._for_model = for_model
        self._context = node_context(turn)
        self._agents = agents_of(turn)

    async def stage(self, turn: Turn, render: Callable[[Turn], str]) -> None:
        """Add the row for new events, with the rows that give a model their context.

        `turn` has only the new events. The log's next write stores the rows.
        """
        events = await self._log.with_earlier_writes(
            self._events_row(turn, render), sent_times(turn)
        )
        if await self._hears_last_reply():
            events = replace(events, words=f"{events.words}\n\n{LAST_REPLY}".lstrip())
        rows: list[Row] = [events]
        if self._agents is not None and self._for_model:
            state = self._log.state
            persons_texts = self._persons_texts(turn, events)
            before = await rows_before(
                turn, state, events.text, self._agents.threads, persons_texts
            )
            rows = [*before, events, *rows_after(turn, state)]
        # Note that an outsider, such as a customer, has written in this conversation. A turn that
        # works for an outsider must do without some tools.
        if any(map(is_marked, turn.events)) and not self._log.note(OUTSIDER):
            rows.insert(0, Note(key=OUTSIDER, text="1"))
        for row in rows:
            await self._log.stage(row)

    def _persons_texts(self, turn: Turn, row: Events) -> dict[str, str]:
        """The texts of an item that this row presents as a person's words."""
        if self._agents is None or not (row.trusted or row.words):
            return {}
        events = turn.events if row.trusted else turn.events[-1:]
        return orders.texts_in(events, self._agents.company())

    async def _hears_last_reply(self) -> bool:
        """Whether this turn handles the last open reply of one of the seat's inquiries."""
        if self._context is None or self._context.inquiries is None:
            return False
        with self._log.guarded():
            return await self._context.inquiries.hears_last_reply()

    def _events_row(self, turn: Turn, render: Callable[[Turn], str]) -> Events:
        """Build the row for the turn's events: their text, and how far they can be trusted."""
        shown = tuple(one for one in turn.events if not self._log.state.was_answered(one.id))
        shown = shown or turn.events
        digest = turn.digest if len(shown) == len(self._turn.events) else ""  # it covers all events
        insiders = self._agents is not None and from_insiders(
            turn.events, self._agents.company(), origin_was=self._origin.insiders
        )
        trusted = self._are_trusted(turn)
        words = "" if trusted else self._own_words(shown)
        if words:  # `words` has the node's advice, so do not repeat it in the events' bodies
            shown = tuple(replace(one, body=one.body.removesuffix(advice_in(one))) for one in shown)
        return Events(
            turn_id=turn.turn_id,
            ids=tuple(event.id for event in turn.events),
            text=render(replace(turn, events=shown, digest=digest)),
            insiders=insiders,
            trusted=trusted,
            words=words,
            sent_at=max(sent_times(turn).values(), default=None),
            # A log without a conversation names the conversation that its question serves.
            root=None if conversation_in(turn) else asked_for(turn),
        )

    def _are_trusted(self, turn: Turn) -> bool:
        """Whether the events count as instruction. False for a seat without model or memory."""
        if self._agents is None:
            return False
        company = self._agents.company()
        is_needed = turn.seat.handle in company.remembering or company.has_model(turn.seat.handle)
        return is_needed and are_trusted(turn.events, company, self._log.state.trusted_text())

    def _own_words(self, events: Sequence[TurnEvent]) -> str:
        """Return the text that a model gets as instruction, after the events that it gets as data.

        That is the node's advice, and then a person's own words. Only the words of the last event
        count, because a later event may have edited or withdrawn an earlier one.
        """
        if self._agents is None or not self._agents.company().has_model(self._turn.seat.handle):
            return ""
        words = words_in(events[-1], self._agents.company()) or words_of_verdict(events[-1])
        persons_words = words_text(words.by, words.text) if words and words.text else ""
        is_edited = any(orders.is_persons_edit(one, self._agents.company()) for one in events)
        edited = ISSUE_EDITED if is_edited and orders.told_in(self._log.messages).strip() else ""
        return "\n\n".join(
            filter(None, [*dict.fromkeys(map(advice_in, events)), edited, persons_words])
        )


def sent_times(turn: Turn) -> dict[str, datetime]:
    return {event.id: event.timestamp for event in turn.events if is_named(event.id)}
