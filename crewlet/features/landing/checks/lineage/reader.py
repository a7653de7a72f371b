"""The one reader of people's acts: all that was done wherever a branch's work comes from.

The acts come from the tracker, the forge, the stored marks (marks/store.py), and messages that
still wait in a mailbox. If a part cannot be read, the result says so, and a person decides.

`row` is the branch's stored state. Calls raise LogRefusal and StoreUnavailable.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from actors.admin import Refused
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.queue.decode import conversation_identity
from crewlet.errors import CrewletError
from crewlet.events import decode
from crewlet.features.landing.checks.lineage import items
from crewlet.features.landing.checks.lineage.places import (
    ConversationPlace,
    ItemPlace,
    Places,
    roots_of,
)
from crewlet.features.landing.checks.lineage.sources import MAX_READ, Sources
from crewlet.features.landing.checks.lineage.threads import merge_of, posts_on
from crewlet.features.landing.checks.machine.acts import Act, is_later, latest_of
from crewlet.features.landing.checks.machine.consent import MAX_WORDS, Consent, Lineage, consent_of
from crewlet.features.landing.checks.machine.row import NEVER, Landing
from crewlet.features.landing.checks.marks.messages import marks_in, text_of
from crewlet.features.landing.checks.marks.recorder import Recorder
from crewlet.features.landing.checks.marks.store import (
    IN_CONVERSATIONS,
    ON_ITEMS,
    Marks,
    conversation_key,
    follows,
    key_of,
)
from crewlet.features.work.tracker.reads.trail import Part
from crewlet.framework.feature import Host
from crewlet.sources.native import NODE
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

_SEEN_BY_AGENT: Final = ("", "run.answer", "workspace.refuse", "workspace.automerge")
"""The operations whose marks count as a part of the work's own thread. A note or a stop does not:
no thread shows it, and the agent may never have seen it."""


async def read_consent(host: Host, row: Landing, *, exact: bool) -> Consent:
    """Return what people have done about the branch's work, and what that means for its merge."""
    return await consent_from(Sources(host, exact=exact), row)


async def consent_from(sources: Sources, row: Landing, *, most: int = MAX_WORDS) -> Consent:
    """Like `read_consent`. The instructions and `most` objections get their texts, if still there.

    If the agent has yet to be told an instruction whose text is lost, a person must decide.
    """
    consent = consent_of(await LineageReader(sources, row).read())
    # One act may stand in two places. A reply that a run has handed back comes with a second id.
    words = [*{one.id: one for one in consent.words}.values()]
    quoted = {one.id: await _with_text(sources.host, row, one) for one in latest_of(words, most)}
    words = [quoted.get(one.id, one) for one in words]
    known_first = sorted(words, key=lambda one: one.id in row.shown)
    once = {(one.source, one.at, one.field or one.text or one.id): one.id for one in known_first}
    ids = {*once.values(), *(one.id for one in words if not one.event_id)}
    instructions = [await _with_text(sources.host, row, one) for one in consent.instructions]
    lost = [one for one in instructions if not one.text and one.at > row.told_at]
    return replace(
        consent,
        words=tuple(one for one in words if one.id in ids),
        instructions=tuple(instructions),
        doubt=consent.doubt or _unreadable(f"what {one.by} wrote {one.where}" for one in lost),
    )


async def _with_text(host: Host, row: Landing, act: Act) -> Act:
    """Return the act with its text, which a mark does not store.

    It comes from the row's quotes, a running turn's unread notes or the event history, and stays
    empty if none has it.
    """
    if act.text or not act.event_id:
        return act
    for one in row.words or ():
        if one.event_id == act.event_id and not one.is_cut:
            return replace(act, text=one.text)
    recorder = host.find(Recorder)
    if recorder is not None and (text := recorder.unread_note(act.event_id)):
        return replace(act, text=text)
    with suppress(CrewletError, Refused):
        found = await host.vitals.history.event(ById(act.event_id))
        if found.row is not None:
            return replace(act, text=text_of(decode(bytes(found.event))))
    return act


def _unreadable(gaps: Iterable[str]) -> str:
    """Return a sentence about the first part that cannot be read, or '' if there is none."""
    return next((f"The node cannot read {one}, so a person decides." for one in gaps), "")


class LineageReader:
    """Reads one branch's lineage, once."""

    def __init__(self, sources: Sources, row: Landing) -> None:
        self._sources = sources
        self._row = row
        self._company = sources.host.company()
        self._approvers = self._company.approvers_of(row.seat)
        self._places = Places(sources)
        self._doubts: list[str] = []
        self._is_cut = False
        self._awaits_yes = False

    async def read(self) -> Lineage:
        row, places = self._row, self._places
        roots = await places.walk(roots_of(row))
        # The row alone has the yeses by command. Its other acts have a mark or a comment too.
        acts = [one for one in row.acts if one.effect == "yes" and not (one.is_own or one.review)]
        for conversation in places.conversations.values():
            acts += await self._in_conversation(conversation)
        on_items = [*places.items.values()]
        for item in on_items:
            acts += await self._on_item(item)
        blockers = [*items.open_blockers(on_items, self._company)]
        acts += (raising for _, raising in blockers)
        yes_at = row.last_yes.at if row.last_yes else NEVER
        doubts = (*self._doubts, *items.lifted_blockers(on_items, self._company, yes_at))
        return Lineage(
            acts=tuple(acts),
            roots=roots,
            links=places.links,
            blockers=tuple(blocker for blocker, _ in blockers),
            doubt=next(
                (f"{one}, so a person decides." for one in doubts), _unreadable(places.gaps)
            ),
            is_cut=self._is_cut,
            awaits_yes=self._awaits_yes,
            waits_for_plan=any(x.item.waits_for_plan for x in on_items if x.relation == "own"),
        )

    # -- items --------------------------------------------------------------------------

    async def _on_item(self, place: ItemPlace) -> list[Act]:
        """Return the acts on the item, those elsewhere that name it, and those on its parts."""
        item, where = place.item, place.where
        if item.is_cut:
            self._note_unreadable(f"all changes of {item.key}")
        is_own = any(one.id == item.id for one in self._row.items)
        posts, _ = await posts_on(self._sources, self._row, place, is_own=is_own)
        acts = [
            replace(one, is_own=is_own and one.effect != "brake", text=one.text or _on_forge(one))
            for one in posts
        ]
        acts += items.drops_on(place, self._company)
        acts += await self._naming(item.id, item.key)
        acts = [replace(one, is_task=bool(one.field) and place.is_task(one)) for one in acts]
        copies = {one.position: one for one in posts if one.position and one.thread}
        for mark in (await self._marks(ON_ITEMS, key_of(item.id), where)).as_acts():
            if mark.effect == "automerge" and not await self._has_right(mark):
                continue
            act = _of_mark(mark, where, is_own=is_own)
            if mark.operation == "mention":
                act = replace(act, is_task=place.is_task(mark))
            elif (
                mark.effect == "automerge"
                and item.closing
                and item.closing.position > mark.position
            ):
                act = replace(act, effect="lapsed")
            elif copy := mark.is_comment and copies.get(mark.position):
                act = replace(act, at=copy.at, thread=copy.thread)
            acts.append(act)
        known = {one.item.id for one in self._places.items.values()}
        acts += await self._on_parts(place, known)
        if item.plan_edits:
            acts = [replace(one, is_of_plan=items.is_of_plan(one, place)) for one in acts]
        acts += items.undos_around(place, known, self._company)
        # Only under `auto` does an approver's yes on a goal end the words there.
        has_goal_yes = (
            place.relation == "goal" and merge_of(self._sources.host, self._row) == "auto"
        )
        goal = item.key if has_goal_yes else ""
        return [replace(one, place=place.name, where=one.where or where, goal=goal) for one in acts]

    async def _naming(self, id: str, key: str, *, with_own: bool = False) -> list[Act]:
        """Return the texts on other items that name this one. `with_own` adds its own refusals."""
        acts = []
        for mention in self._sources.mentions.get(id, ()):
            act = items.of_mention(mention, self._company, self._approvers)
            if act is None or not (mention.names or with_own):
                continue
            where = f"on {mention.key}"
            marks = (await self._marks(ON_ITEMS, key_of(mention.id), where)).marks
            given = (one for one in marks if one.effect == "automerge" and one.by == act.by)
            if act.effect == "no" or all(one.position != act.position for one in given):
                acts.append(replace(act, where=f"{where} about {key}"))
        return acts

    async def _on_parts(self, goal: ItemPlace, known: set[str]) -> list[Act]:
        """Return what people did against the goal's parts before an agent filed the work.

        Otherwise a part that a person has dropped or refused would merge under a new key.
        """
        own = (one.item.filing for one in self._places.items.values() if one.relation == "own")
        filings = [items.act_of(one, "", self._company) for one in own if one.turn]
        parts = [one for one in goal.item.parts if one.id not in known] if filings else []
        if len(parts) > 1:
            await self._sources.load(ON_ITEMS)
        return [
            replace(act, effect="words", where=f"on {part.key}, a part of {goal.item.key}")
            for part in parts
            for act in (*items.closing_of(part, self._company), *await self._refusals(part))
            if not all(is_later(act, filing) for filing in filings)
        ]

    async def _refusals(self, part: Part) -> list[Act]:
        """Return the noes to a part that no `automerge`, merge or person has ended."""
        marks = (await self._marks(ON_ITEMS, key_of(part.id), f"on {part.key}")).marks
        acts = [*marks, *await self._naming(part.id, part.key, with_own=True)]
        ends = [one for one in marks if one.effect == "automerge"]
        closing = part.closing
        is_done = closing and closing.new == "done" and (closing.by == NODE or not closing.turn)
        return [
            _of_mark(no, "", is_own=False)
            for no in acts
            if no.effect == "no" and not is_done
            if all(is_later(no, one) for one in ends if one.by == no.by)
        ]

    # -- conversations ------------------------------------------------------------------

    async def _in_conversation(self, place: ConversationPlace) -> list[Act]:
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
        waiting = [] if is_task else await self._waiting_in(place, is_own=is_own)
        key = conversation_key(place.seat, place.conversation)
        # When a turn files, changes or asks for work, its conversation gets a row of marks.
        must_exist = place.is_origin and not is_task
        stored = await self._marks(IN_CONVERSATIONS, key, where, must_exist=must_exist)
        if stored.lacks_marks_after(place.since):
            self._note_unreadable(f"all words {where}")
        acts: dict[str, Act] = {}
        for mark in (*stored.as_acts(), *waiting):
            if mark.id in acts or await self._counts(mark, place):
                acts[mark.id] = replace(_of_mark(mark, where, is_own=is_own), place=place.name)
        for id, at in place.messages:
            if await has_cancelled(self._sources.host.store, place.seat, [id], at):
                self._doubts.append(f"It was done for a task of {place.seat} that was cancelled")
        return list(acts.values())

    async def _counts(self, mark: Act, place: ConversationPlace) -> bool:
        """Whether a mark in a conversation bears on the work.

        An objection must be later than the message that ordered the work, or have come while that
        was delayed. `automerge` may come with that message. A yes in a chat never counts here,
        because it answers only one request.
        """
        if mark.effect == "automerge":
            return mark.at >= place.since and await self._has_right(mark)
        return mark.effect != "yes" and follows(mark, place.since)

    async def _waiting_in(self, place: ConversationPlace, *, is_own: bool) -> list[Act]:
        """Return each act in the conversation's messages that are still in the seat's mailbox."""
        mail = await self._sources.mail(place.seat)
        if len(mail) > MAX_READ:
            self._note_unreadable(f"more than {MAX_READ:,} messages in the mailbox of {place.seat}")
        found = []
        for event in (
            one for one in mail if one and conversation_identity(one) == place.conversation
        ):
            is_unread = is_own and event.id not in self._row.source.origin.triggers
            for mark in marks_in(event, place.seat, self._company):
                self._awaits_yes |= is_own and mark.effect == "yes"
                found.append(replace(mark, text=text_of(event), is_unread=is_unread))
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
            found = await self._sources.row(table, key)
            if found is not None or not must_exist:
                return found or Marks()
        self._note_unreadable(f"the stored record of what people did {where}")
        return Marks()

    async def _has_right(self, automerge: Act) -> bool:
        giver = automerge.giver
        return giver is not None and await self._sources.may_approve(giver, self._row.seat)

    def _note_unreadable(self, what: str) -> None:
        """Note that `what` could not be read, so objections may be missing."""
        self._is_cut = True
        self._places.gaps.append(what)


def _on_forge(act: Act) -> str:
    """Return a text to quote for a post of which the item has no copy."""
    return f"(wrote on #{act.thread})" if act.thread and not act.position else ""


def _of_mark(mark: Act, where: str, *, is_own: bool) -> Act:
    """Add to a stored mark how it bears on the work. `is_own` is about its item or conversation."""
    prefix = {"seat.tell": "in a note to a turn ", "mention": "in a message that bears "}
    return replace(
        mark,
        where=prefix.get(mark.operation, "") + where,
        text=mark.text or ("" if mark.event_id else _WITHOUT_TEXT.get(mark.operation, "")),
        is_own=is_own and mark.operation in _SEEN_BY_AGENT,
    )
