"""Records a turn's questions to colleagues, so that its caller waits for the final answer.

An `Inquiry` links the caller's message to those questions (`rules` has an example). This module
finds the inquiries that one turn takes part in, and adds its questions and its end to them.

Most turns have no inquiry, and must not pay for a read of the store. So it is read only if the turn
has asked a question, has a colleague's reply among its messages, or runs again for a caller that is
noted in the conversation log.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

import msgspec

from crewlet.broker.queue.decode import event_of
from crewlet.errors import AskRefused
from crewlet.events import types
from crewlet.events.ids import is_derived, is_named, new_id
from crewlet.turns.contract.attempt_state import AttemptState, Session
from crewlet.turns.inquiries.rules import (
    Inquiry,
    Question,
    TurnEnd,
    after_turn,
    hears_last_reply,
    may_be_silent,
    with_callers,
    with_question,
    without_question,
)
from crewlet.turns.inquiries.store import InquiryStore
from crewlet.turns.ledger.store import Ledger, Result
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.events import ENDS, triggers_of

NOTE: Final = "callers"
"""The key of the note in the conversation log that lists the messages with an inquiry."""
MAX_NOTED_CALLERS: Final = 100
"""How many earlier callers the note keeps.

If the turn of an older caller runs again, it finds its inquiry only when it repeats a question.
"""


class TurnInquiries:
    """One attempt's part in inquiries. Methods raise StoreUnavailable, and may be repeated."""

    def __init__(
        self, store: InquiryStore, ledger: Ledger, work: PendingTurn, state: AttemptState
    ) -> None:
        self._store = store
        self._ledger = ledger
        self._state = state
        self._seat = work.seat.handle
        self._events = [event_of(message) for message in work.messages]
        self._triggers = triggers_of(self._events)
        self._asked: list[str] = []  # the ids of the replies to this attempt's questions
        self._asking = asyncio.Lock()  # a program may ask several questions at once

    async def hears_last_reply(self) -> bool:
        """Whether this turn handles the last open reply of one of its inquiries."""
        return any(hears_last_reply(one, self._handled_ids()) for one in await self._find())

    async def callers(self) -> list[str]:
        """Return the ids of the messages whose senders wait for this turn's inquiries."""
        return [id for one in await self._find() for id in one.callers]

    async def may_be_silent(self) -> bool:
        """Whether all callers get an answer even if this turn gives none."""
        inquiries = await self._find()
        return bool(inquiries) and all(may_be_silent(one, self._handled_ids()) for one in inquiries)

    @asynccontextmanager
    async def awaiting(self, session: Session, colleague: str, channel: str) -> AsyncIterator[None]:
        """Add a question to the turn's inquiries. Send it inside the block.

        It is stored first, so that its reply cannot arrive before it. If the block raises
        AskRefused, it is removed again.
        """
        question = Question(channel, colleague)
        await session.expect(channel)
        async with self._asking:
            self._asked.append(question.reply)
            with session.log.guarded():
                await self._add(session, question)
        try:
            yield
        except AskRefused:
            with session.log.guarded():
                for one in await self._store.of(self._seat, [question.reply]):
                    await self._store.change(one, partial(without_question, question=question))
            raise

    async def end(self, turn_id: str, result: Result) -> tuple[Inquiry, ...]:
        """Add the turn's result to its inquiries, and return them."""
        if not (inquiries := await self._find()):
            return ()
        branch = self._state.branch
        end = TurnEnd(
            turn_id=turn_id,
            messages=self._handled_ids(),
            result=result,
            asked=tuple(self._asked),
            branch=branch.name if branch else "",
        )
        # A redelivered caller may arrive in one batch with newer messages. Those share this turn's
        # answer, so they join its inquiry. `due` has the messages that still need a turn.
        if shared := [one for one in inquiries if {*one.callers} & {*one.due} & {*self._triggers}]:
            await self._join(shared[0], self._new_callers(inquiries))
        return tuple(
            [await self._store.change(one, partial(after_turn, end=end)) for one in inquiries]
        )

    async def _add(self, session: Session, question: Question) -> None:
        """Add the question to the turn's open inquiries. New callers join one, or start one."""
        found = await self._find()
        inquiries = [one for one in found if one.result is None]
        if callers := self._new_callers(found):
            noted = [*self._noted_ids()[-MAX_NOTED_CALLERS:], *callers]
            await session.log.set_note(NOTE, msgspec.json.encode(noted).decode())
            inquiries = inquiries or [Inquiry(id=new_id(), channel=self._callers_channel())]
            await self._join(inquiries[0], callers)
        is_known = any(question in one.questions for one in found)
        if is_known or await self._ledger.has(self._seat, question.reply):
            return
        await self._store.link(self._seat, question.reply, inquiries)
        for one in inquiries:
            await self._store.change(one, partial(with_question, question=question))

    async def _join(self, inquiry: Inquiry, callers: Sequence[str]) -> None:
        if callers:
            for id in callers:
                await self._store.link(self._seat, id, [inquiry])
            await self._store.change(inquiry, lambda it: with_callers(it, callers, self._triggers))

    async def _find(self) -> list[Inquiry]:
        """Read the inquiries that the turn's messages belong to."""
        noted = self._noted_ids()
        ids = [
            id for id in self._handled_ids() if self._asked or id in noted or self._may_be_reply(id)
        ]
        return await self._store.of(self._seat, ids)

    def _may_be_reply(self, id: str) -> bool:
        """Whether the message may be a colleague's reply.

        If the message came before the turn was suspended, only its id is known. A reply's id is
        derived from its channel, and is not one that a sender gave to a task.
        """
        event = next((one for one in self._events if one.id == id), None)
        if event is None:
            return is_derived(id) and not is_named(id)
        return event.type == types.A2A_MESSAGE

    def _handled_ids(self) -> tuple[str, ...]:
        """The ids of the turn's messages, and those of an interrupted turn that it continues."""
        session = self._state.session
        logged = session.log.event_ids if session else ()
        return tuple(dict.fromkeys((*self._triggers, *logged)))

    def _new_callers(self, inquiries: Sequence[Inquiry]) -> list[str]:
        """Return the turn's messages that are in no inquiry yet. Skip replies and runs' ends."""
        others = {one.id for one in self._events if one.type in (types.A2A_MESSAGE, *ENDS)}
        others = others.union(*(one.messages for one in inquiries))
        return [id for id in self._handled_ids() if id not in others]

    def _noted_ids(self) -> list[str]:
        """Return the ids of the messages that the conversation log lists as having an inquiry."""
        session = self._state.session
        note = session.log.note(NOTE) if session else ""
        return msgspec.json.decode(note, type=list[str]) if note else []

    def _callers_channel(self) -> str:
        """Return the channel id if the turn was woken by a colleague's question, else ''.

        Such a question is always the only message of its turn. If that turn was suspended for a
        run, the event of the run's end has the channel id too.
        """
        first = self._events[0]
        is_question = first.type in (types.A2A_REQUEST, *ENDS)
        return first.value("channel_id", str, "") if is_question else ""
