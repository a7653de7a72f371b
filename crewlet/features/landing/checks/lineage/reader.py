"""Collects what people have done on all items and conversations that a branch descends from.

The node does this before a merge, because an objection anywhere in this *lineage* counts. The acts
come from the tracker, the forge, the stored marks (marks/store.py), and messages that still wait in
a mailbox. If a part cannot be read, the result says so, and a person decides.

A *place* is one of those items or conversations. A *mark* is the stored record of an act that the
tracker does not show, such as a chat message. Each act, from any source, becomes a `Touch`. `row`
is the branch's stored state.

Calls raise LogRefusal and StoreUnavailable.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from actors.admin import Refused
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.errors import CrewletError
from crewlet.events import decode
from crewlet.features.landing.checks.lineage import items, upgrade
from crewlet.features.landing.checks.lineage.places import (
    ConversationPlace,
    ItemPlace,
    Places,
    roots_of,
)
from crewlet.features.landing.checks.lineage.rights import may_approve
from crewlet.features.landing.checks.machine.consent import (
    Consent,
    Lineage,
    Touch,
    Words,
    consent_of,
)
from crewlet.features.landing.checks.machine.row import NEVER, Landing
from crewlet.features.landing.checks.machine.thread import Post
from crewlet.features.landing.checks.marks.messages import marks_in, person_named, text_of
from crewlet.features.landing.checks.marks.recorder import Recorder
from crewlet.features.landing.checks.marks.store import (
    IN_CONVERSATIONS,
    ON_ITEMS,
    Mark,
    Marks,
    conversation_key,
    key_of,
)
from crewlet.features.landing.checks.people.chats import MAX_READ, Mail, mail_of
from crewlet.features.landing.checks.people.elsewhere import ForgeThreads, OnForge
from crewlet.features.landing.checks.people.holds import Holds
from crewlet.framework.feature import Host
from crewlet.storage.history.arguments import ById
from crewlet.turns.context import event_of_log
from crewlet.turns.messages.cancelled import has_cancelled

_WITHOUT_TEXT: Final = {
    "run.answer": "(answered a question)",
    "run.stop": "(stopped a run)",
    "task.erase": "(erased the conversation)",
    "turn.stop": "(stopped a turn)",
    "workspace.automerge": "(turned automerge off)",
    "workspace.refuse": "(said no)",
}


async def read_consent(host: Host, row: Landing, *, exact: bool) -> Consent:
    """Return the objections that still count against the branch, and whether `automerge` is set.

    Each objection gets its text, if that can still be read. If the agent has yet to be told an
    instruction whose text is lost, a person must decide. With `exact`, the read includes every
    confirmed write to the tracker; without, it may lag behind.
    """
    consent = consent_of(await LineageReader(host, row, exact=exact).read())
    opened_at = await upgrade.shown_until(host, row)  # None, unless an old release has asked
    words = {}  # a reply that a run has handed back comes again, with another id
    for one in consent.words:
        shown_at = opened_at if opened_at and one.at < opened_at else None
        found = await _stored_or_read(host, row, replace(one, shown_at=shown_at))
        words[found.by, found.where, found.at, found.text or found.event_id] = found
    instructions = [await _with_text(host, one) for one in consent.instructions]
    lost = [one for one in instructions if not one.text and one.at > row.told_at]
    doubt = consent.doubt or _unreadable(f"what {one.by} wrote {one.where}" for one in lost)
    return replace(consent, words=(*words.values(),), instructions=(*instructions,), doubt=doubt)


async def _stored_or_read(host: Host, row: Landing, words: Words) -> Words:
    """Return the objection as the row has it, or else with its text."""
    if known := words.among(row.words):
        return known
    words = await _with_text(host, words)
    return words.among(row.words) or words


async def _with_text(host: Host, words: Words) -> Words:
    """Return `words` with their text, which a mark does not store.

    It comes from a running turn's unread notes or from the event history, and stays empty if
    neither has it.
    """
    if not words.text and words.event_id:
        recorder = host.find(Recorder)
        if recorder is not None and (text := recorder.unread_note(words.event_id)):
            return replace(words, text=text)
        with suppress(CrewletError, Refused):
            found = await host.vitals.history.event(ById(words.event_id))
            if found.row is not None:
                return replace(words, text=text_of(decode(bytes(found.event))))
    return words


def _unreadable(gaps: Iterable[str]) -> str:
    """Return a sentence about the first part that cannot be read, or '' if there is none."""
    return next((f"The node cannot read {one}, so a person decides." for one in gaps), "")


class LineageReader:
    """Reads one branch's lineage, once. Afterwards, `places` has its items and conversations."""

    def __init__(self, host: Host, row: Landing, *, exact: bool) -> None:
        self._host = host
        self._row = row
        self._exact = exact
        self._company = host.company()
        self._holds = Holds(host, row.seat, exact=exact)
        self._mail: dict[str, Mail] = {}
        self._doubts: list[str] = []
        self._is_cut = False
        self._awaits_yes = False
        self.places = Places(host, self._holds.trail)

    async def read(self) -> Lineage:
        row, places = self._row, self.places
        pieces = await places.pieces(roots_of(row))
        touches = []
        for conversation in places.conversations.values():
            touches += await self._in_conversation(conversation)
        for item in places.items.values():
            touches += await self._on_item(item)
        yes = row.yes or row.last_yes
        of_blockers = items.blocker_doubts(
            [*places.items.values()], self._company, yes.at if yes else NEVER
        )
        doubt = next((f"{one}, so a person decides." for one in (*self._doubts, *of_blockers)), "")
        return Lineage(
            touches=tuple(touches),
            pieces=pieces,
            doubt=doubt or _unreadable(places.gaps),
            is_cut=self._is_cut,
            awaits_yes=self._awaits_yes,
        )

    # -- items --------------------------------------------------------------------------

    async def _on_item(self, place: ItemPlace) -> list[Touch]:
        """Return people's acts on the item: in its history, on the forge, and in its marks."""
        item = place.item
        if item.is_cut:
            self._note_unreadable(f"all changes of {item.key}")
        changes = items.changes_of(place, self._company)
        posts = [Post(by=one.act.by, at=one.act.at, position=one.act.position) for one in changes]
        forge = await self._on_forge(item.id, posts)
        own_words = await self._own_words(place) if changes else None
        approvers = self._company.approvers_of(self._row.seat)
        touches = [*items.touches_on(place, self._company, forge, approvers, own_words)]
        is_own = self._own_key(place) is not None
        if is_own:
            own = {"is_own": True, "is_in_thread": True}
            touches = [replace(one, words=replace(one.words, **own)) for one in touches]
        where = items.where_of(place)
        # Comments that were copied from a forge. Their `place` is an issue's number there.
        copies = {one.position: one for one in forge.posts if one.position and one.place}
        for mark in (await self._marks(ON_ITEMS, key_of(item.id), where)).marks:
            was_closed_since = item.closing is not None and item.closing.position > mark.position
            is_automerge = mark.effect == "automerge"
            if is_automerge and (was_closed_since or not await self._covers(mark, place.name)):
                continue
            touch = _touch(mark, place.name, where, is_own=is_own)
            words = replace(touch.words, goal=items.goal_of(place))
            if mark.is_comment and mark.position in copies:
                words = replace(words, at=copies[mark.position].at)
                touch = replace(touch, is_copied=True)
            touches.append(replace(touch, words=words))
        return touches

    def _own_key(self, place: ItemPlace) -> str | None:
        """Return the item's key if it is one of the branch's own items, or else None."""
        return next((one.key for one in self._row.items if one.id == place.item.id), None)

    async def _own_words(self, place: ItemPlace) -> Collection[int] | None:
        """Return the positions of the objections on the branch's own item; None for others."""
        if (key := self._own_key(place)) is None:
            return None
        return {one.position for one in await self._holds.on_item(self._row, key) if not one.is_yes}

    async def _on_forge(self, item_id: str, posts: Sequence[Post]) -> OnForge:
        """Add to the item's posts what its issue and pull request have, if there is a forge."""
        has_forge = any(spec.forge for spec in self._company.workspaces.values())
        for threads in self._host.provided() if has_forge else ():
            if isinstance(threads, ForgeThreads):
                return await threads.complete(item_id, posts)
        return OnForge(posts)

    # -- conversations ------------------------------------------------------------------

    async def _in_conversation(self, place: ConversationPlace) -> list[Touch]:
        """Return people's acts in a conversation, including those still in the mailbox.

        The mailbox is read before the stored marks. A message gets its mark before it leaves the
        mailbox, so in this order none is missed. One that is found in both counts once.
        """
        row = self._row
        is_task = event_of_log(place.conversation) is not None
        is_own = place.seat == row.seat and place.conversation in (
            row.chat,
            row.source.conversation,
        )
        where = f"in {'a task' if is_task else place.conversation} of {place.seat}"
        waiting = [] if is_task else await self._waiting_in(place, where, is_own=is_own)
        key = conversation_key(place.seat, place.conversation)
        # When a turn files or asks for work, the node stores a row of marks for its conversation.
        must_exist = place.is_origin and not is_task
        stored = await self._marks(IN_CONVERSATIONS, key, where, must_exist=must_exist)
        if stored.lacks_marks_after(place.since):
            self._note_unreadable(f"all words {where}")
        marks = list(stored.marks)
        if is_own and place.conversation == row.chat:
            known = [*marks, *(mark for mark, _ in waiting)]
            marks += [one for one in self._marks_on_branch() if not one.is_among(known)]
        found = [(mark, _touch(mark, place.name, where, is_own=is_own)) for mark in marks] + waiting
        touches = {}  # by the act, so that one from two sources counts once
        for mark, touch in found:
            act = mark.effect, mark.by, mark.at, mark.event_id
            if act in touches or await self._counts(mark, place):
                touches[act] = touch
        for id, at in place.messages:
            if await has_cancelled(self._host.store, place.seat, [id], at):
                self._doubts.append(f"It was done for a task of {place.seat} that was cancelled")
        return list(touches.values())

    def _marks_on_branch(self) -> list[Mark]:
        """Return, as marks, the chat messages that the branch's own row has recorded."""
        return [
            Mark(
                effect="words",
                by=person_named(self._company, one.by),
                at=one.read_at or one.at,
                event_id=one.event_id,
            )
            for one in self._row.said
        ]

    async def _counts(self, mark: Mark, place: ConversationPlace) -> bool:
        """Whether a mark in a conversation bears on the work.

        An objection must be later than the message that ordered the work. `automerge` may come with
        that message, but needs a giver with the right. A yes in a chat never counts here, because
        it answers only one request.
        """
        if mark.effect == "automerge":
            return mark.at >= place.since and await self._covers(mark, place.name)
        return mark.effect != "yes" and mark.follows(place.since)

    async def _waiting_in(
        self, place: ConversationPlace, where: str, *, is_own: bool
    ) -> list[tuple[Mark, Touch]]:
        """Return each act in the conversation's messages that are still in the seat's mailbox."""
        if place.seat not in self._mail:
            self._mail[place.seat] = await mail_of(self._host, place.seat)
        mail = self._mail[place.seat]
        if mail.is_cut:
            self._note_unreadable(f"more than {MAX_READ:,} messages in the mailbox of {place.seat}")
        found = []
        for event in mail.of(place.conversation):
            is_unread = is_own and event.id not in self._row.source.origin.triggers
            for mark in marks_in(event, place.seat, self._company):
                self._awaits_yes |= is_own and mark.effect == "yes"
                touch = _touch(mark, place.name, where, is_own=is_own)
                words = replace(touch.words, text=text_of(event))
                found.append((mark, replace(touch, words=words, is_unread=is_unread)))
        return found

    # -- both ---------------------------------------------------------------------------

    async def _marks(
        self, table: StoreTable[Marks], key: str, where: str, *, must_exist: bool = False
    ) -> Marks:
        """Return a place's stored marks.

        If the row is damaged, or missing although it `must_exist`, it may have had an objection.
        The result is then empty, and the lineage gets a gap, so that a person decides.
        """
        with suppress(UnreadableRow):
            found = await table.get(self._host.store, key)
            if found is not None or not must_exist:
                return found or Marks()
        self._note_unreadable(f"the stored record of what people did {where}")
        return Marks()

    async def _covers(self, mark: Mark, place: str) -> bool:
        """Whether this `automerge` was set for the branch's work, by one who may approve it now."""
        if mark.giver is None or not self.places.was_in_lineage(place, mark.at):
            return False
        return await may_approve(self._host, mark.giver, self._row.seat, exact=self._exact)

    def _note_unreadable(self, what: str) -> None:
        """Note that `what` could not be read, so objections may be missing."""
        self._is_cut = True
        self.places.gaps.append(what)


def _touch(mark: Mark, place: str, where: str, *, is_own: bool) -> Touch:
    """Turn a stored mark into the act that machine/consent.py judges.

    `is_own` says that the place is the branch's own item or conversation. A note to a turn or a
    stop is treated as coming from elsewhere even then: no thread shows it, and the agent may never
    have seen it. An answer is in no thread either, but the agent's turn goes on with it.
    """
    is_note_or_stop = mark.effect == "words" and mark.operation not in ("", "run.answer")
    words = Words(
        by=mark.by,
        at=mark.at,
        where=f"in a note to a turn {where}" if mark.operation == "seat.tell" else where,
        text="" if mark.event_id else _WITHOUT_TEXT.get(mark.operation, ""),
        is_no=mark.effect == "no",
        is_own=is_own and not is_note_or_stop,
        is_in_thread=is_own and not mark.operation,
        event_id=mark.event_id,
    )
    return Touch(effect=mark.effect, place=place, words=words, position=mark.position)
