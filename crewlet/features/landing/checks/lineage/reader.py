"""The one reader of people's acts: all that was done wherever a branch's work comes from.

The acts come from the tracker, the forge, the stored acts (storage/acts.py), and messages that
still wait in a mailbox. If a part cannot be read, the result says so, and a person decides.

Calls raise LogRefusal and StoreUnavailable.
"""

import sys
from collections.abc import Iterable
from contextlib import suppress
from datetime import timedelta
from typing import Final

from msgspec.structs import replace

from actors.admin import Refused
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.queue.decode import conversation_identity
from crewlet.errors import CrewletError
from crewlet.events import decode
from crewlet.features.landing.checks.lineage import items
from crewlet.features.landing.checks.lineage.ancestors import (
    AncestorConversation,
    AncestorItem,
    Ancestors,
    roots_of,
)
from crewlet.features.landing.checks.lineage.read_cache import MAX_MESSAGES_READ, ReadCache
from crewlet.features.landing.checks.lineage.threads import merge_mode_of, posts_on
from crewlet.features.landing.checks.machine.acts import Act, is_later, latest_per_author
from crewlet.features.landing.checks.machine.consent import (
    MAX_QUOTED_ACTS,
    Consent,
    Lineage,
    consent_of,
)
from crewlet.features.landing.checks.machine.landing import NEVER, Landing
from crewlet.features.landing.checks.recording.messages import acts_in, text_of
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.features.landing.checks.storage.acts import (
    IN_CONVERSATIONS,
    ON_ITEMS,
    ActLog,
    conversation_key,
    follows,
    key_of,
)
from crewlet.features.landing.checks.storage.texts import TEXTS
from crewlet.features.work.tracker.reads.ancestry import Part, TracedItem
from crewlet.framework.feature import Host
from crewlet.sources.native import NODE
from crewlet.storage.history.arguments import ById
from crewlet.storage.statelog.domain import Rejected
from crewlet.turns.context import event_of_log
from crewlet.turns.messages.cancelled import has_cancelled

RECORDED_WITHIN: Final = timedelta(minutes=10)
"""A message that the event history lacks after this time has expired, and will not come."""

_WITHOUT_TEXT: Final = {
    "run.answer": "(answered a question)",
    "run.stop": "(stopped a run)",
    "task.erase": "(erased the conversation)",
    "turn.stop": "(stopped a turn)",
    "work.purge": "(dropped, refused or undid a part or a blocker that is now purged)",
    "workspace.automerge": "(turned automerge off)",
    "workspace.refuse": "(said no)",
}

_SEEN_BY_AGENT: Final = ("", "run.answer", "workspace.refuse", "workspace.automerge")
"""The operations whose acts count as made on the work's own item or conversation.

A note to a turn or a stop does not count. No thread shows it, and the agent may never have seen it.
"""


async def read_consent(host: Host, landing: Landing, *, exact: bool) -> Consent:
    """Return what people have done about the branch's work, and what that means for its merge."""
    return await consent_from(ReadCache(host, exact=exact), landing)


async def consent_from(
    reads: ReadCache, landing: Landing, *, most: int = MAX_QUOTED_ACTS
) -> Consent:
    """Like `read_consent`. It loads the texts of the instructions and of `most` objections.

    The instructions are objections from elsewhere that no longer hold the work back, but that the
    agent must be told. If the text of one is lost before that, a person must decide.
    """
    consent = consent_of(await LineageReader(reads, landing).read())
    # One act may be found twice.
    objections = [*{one.id: one for one in consent.objections}.values()]
    read: dict[str, Act] = {}
    # Each repeat that is left out makes room for an objection whose text is not read yet.
    while unread := [one for one in latest_per_author(objections, most) if one.id not in read]:
        read |= {one.id: await _with_text(reads.host, landing, one) for one in unread}
        objections = _without_repeats([read.get(one.id, one) for one in objections], landing)
    instructions = [await _with_text(reads.host, landing, one) for one in consent.instructions]
    lost = [one for one in instructions if not one.text and one.id not in landing.told_act_ids]
    return replace(
        consent,
        objections=tuple(objections),
        instructions=tuple(instructions),
        why_needs_person=consent.why_needs_person
        or _describe_gap(f"what {one.by} wrote {one.where}" for one in lost),
    )


def _without_repeats(objections: list[Act], landing: Landing) -> list[Act]:
    """Keep one of the objections that have the same author, time and text.

    A reply that a run has handed back comes again with a second id. The one that a person was
    already shown stays, or else the last.
    """
    shown_last = sorted(objections, key=lambda one: one.id in landing.act_shown_at)
    id_by_content = {
        (one.author_and_location, one.at, one.field or one.text or one.id): one.id
        for one in shown_last
    }
    kept_ids = set(id_by_content.values())
    return [one for one in objections if one.id in kept_ids or not one.event_id]


async def read_for_review(reads: ReadCache, landing: Landing) -> tuple[Consent, list[Act]]:
    """Like `read_consent`, and also return each objection with all the text that the node has."""
    consent = await consent_from(reads, landing, most=sys.maxsize)
    return consent, [await _with_whole_text(reads, one) for one in consent.objections]


async def _with_whole_text(reads: ReadCache, act: Act) -> Act:
    with suppress(UnreadableRow):
        if act.text_key and (kept := await reads.row(TEXTS, act.text_key)):
            return replace(act, text=kept.text, is_cut=False)
    return act


async def _with_text(host: Host, landing: Landing, act: Act) -> Act:
    """Return the act with its text, which an `ActLog` does not store.

    It comes from the landing's quotes, a running turn's unread notes or the event history. It stays
    empty if it was erased or has expired. If it cannot be read for now, the act is cut.
    """
    if act.text or not act.event_id:
        return act
    for one in landing.quoted_objections or ():
        if one.event_id == act.event_id and not one.is_cut:
            return replace(act, text=one.text)
    recorder = host.find(Recorder)
    if recorder is not None and (text := recorder.unread_note(act.event_id)):
        return replace(act, text=text)
    try:
        found = await host.vitals.history.event(ById(act.event_id))
        if found.row is not None:
            return replace(act, text=text_of(decode(bytes(found.event))))
    except Refused as error:
        if error.failure.code == "not_found" and host.clock.now() - act.at > RECORDED_WITHIN:
            return act
    except CrewletError:
        pass
    return replace(act, is_cut=True)


def _describe_gap(gaps: Iterable[str]) -> str:
    """Return a sentence about the first part that cannot be read, or '' if there is none."""
    return next((f"The node cannot read {one}, so a person decides." for one in gaps), "")


class LineageReader:
    """Reads one branch's lineage, once."""

    def __init__(self, reads: ReadCache, landing: Landing) -> None:
        self._reads = reads
        self._landing = landing
        self._company = reads.host.company()
        self._approvers = self._company.approvers_of(landing.seat)
        self._ancestors = Ancestors(reads)
        self._reasons_to_ask: list[str] = []
        self._is_cut = False
        self._has_unread_approval = False

    async def read(self) -> Lineage:
        landing, ancestors = self._landing, self._ancestors
        roots = await ancestors.walk(roots_of(landing))
        # Only the landing has the approvals that were given by a command. Its other acts are
        # recorded elsewhere too.
        acts = [
            one for one in landing.acts if one.effect == "yes" and not (one.is_own or one.review)
        ]
        for conversation in ancestors.conversations.values():
            acts += await self._acts_in_conversation(conversation)
        on_items = [*ancestors.items.values()]
        for item in on_items:
            acts += await self._acts_on_item(item)
        claimed = {one.id for one in landing.items if one.claimed_state}
        blockers = [*items.open_blockers(on_items, self._company, claimed)]
        acts += (raising for _, raising in blockers)
        approved_at = landing.last_approval.at if landing.last_approval else NEVER
        traced = await self._trace(items.parts_to_trace(on_items, self._company))
        reasons = (
            *self._reasons_to_ask,
            *items.lifted_blockers(on_items, self._company, approved_at, traced),
        )
        return Lineage(
            acts=tuple(acts),
            roots=roots,
            links=ancestors.links,
            blockers=tuple(blocker for blocker, _ in blockers),
            why_needs_person=next(
                (f"{one}, so a person decides." for one in reasons),
                _describe_gap(ancestors.gaps),
            ),
            is_cut=self._is_cut,
            has_unread_approval=self._has_unread_approval,
            waits_for_plan=any(x.item.waits_for_plan for x in on_items if x.relation == "own"),
        )

    # -- items --------------------------------------------------------------------------

    async def _trace(self, keys: Iterable[str]) -> list[TracedItem]:
        """Return these items and all goals above them."""
        found: dict[str, TracedItem] = {}
        for key in keys:
            with suppress(Rejected):  # it was purged
                found |= {one.id: one for one in await self._reads.ancestry(key)}
        return [*found.values()]

    async def _acts_on_item(self, ancestor: AncestorItem) -> list[Act]:
        """Return the acts on the item, those elsewhere that name it, and those on its parts."""
        item, where = ancestor.item, ancestor.where
        if item.is_cut:
            self._note_unreadable(f"all changes of {item.key}")
        if self._reads.forge is not None and await self._reads.forge.is_out_of_reach(item.id):
            self._note_unreadable(
                f"the issue or pull request of {item.key}, whose repository no seat has any more"
            )
        is_own = any(one.id == item.id for one in self._landing.items)
        posts, _ = await posts_on(self._reads, self._landing, ancestor, is_own=is_own)
        acts = [
            replace(
                one,
                is_own=is_own and one.effect != "brake",
                text=one.text or _text_for_uncopied(one),
            )
            for one in posts
        ]
        acts += await self._mentions_of(item.id, item.key)
        acts = [
            replace(one, is_part_of_task=bool(one.field) and ancestor.is_part_of_task(one))
            for one in acts
        ]
        acts += items.drops_on(ancestor, self._company)  # these count however early they came
        copies = {one.position: one for one in posts if one.position and one.thread}
        for recorded in (await self._act_log(ON_ITEMS, key_of(item.id), where)).as_acts():
            if recorded.effect == "automerge" and not await self._has_right(recorded):
                continue
            act = _from_recorded(recorded, where, is_own=is_own)
            if recorded.operation == "mention":
                act = replace(act, is_part_of_task=ancestor.is_part_of_task(recorded))
            elif (
                recorded.effect == "automerge"
                and item.closing
                and item.closing.position > recorded.position
            ):
                act = replace(act, effect="lapsed", lapsed_at=item.closing.at)
            elif copy := recorded.is_comment and copies.get(recorded.position):
                act = replace(act, at=copy.at, thread=copy.thread)
            acts.append(act)
        known = {one.item.id for one in self._ancestors.items.values()}
        acts += await self._acts_on_parts(ancestor, known)
        if item.plan_edits:
            acts = [
                replace(one, is_plan_feedback=items.is_plan_feedback(one, ancestor)) for one in acts
            ]
        acts += items.undos_around(ancestor, known, self._company)
        # An approval on a goal ends the objections there only under `auto`.
        takes_goal_approval = (
            ancestor.relation == "goal" and merge_mode_of(self._reads.host, self._landing) == "auto"
        )
        goal = item.key if takes_goal_approval else ""
        return [
            replace(one, ancestor=ancestor.name, where=one.where or where, goal=goal)
            for one in acts
        ]

    async def acts_lost_with(self, id: str, key: str, ancestor: AncestorItem) -> list[Act]:
        """Return the acts on the item `id` that hold the ancestor's work, as rows without text."""
        mentions = await self._mentions_of(ancestor.item.id, ancestor.item.key, only_on=id)
        acts = items.lost_with(id, key, ancestor, self._company)
        for part in (one for one in ancestor.item.parts if one.id == id):
            acts += [*items.closing_of(part, self._company), *await self._refusals(part)]
        named = (
            Act(effect=x.effect, by=x.by, at=x.at, position=x.position, operation="mention")
            for x in mentions
        )
        others = (Act(effect="words", by=x.by, at=x.at, operation="work.purge") for x in acts)
        return [*named, *others]

    async def _mentions_of(
        self, id: str, key: str, *, with_own: bool = False, only_on: str = ""
    ) -> list[Act]:
        """Return the texts on other items that name this one. `with_own` adds its own refusals."""
        acts = []
        for mention in self._reads.mentions.get(id, ()):
            act = items.of_mention(mention, self._company, self._approvers)
            if act is None or not (mention.names or with_own) or only_on not in ("", mention.id):
                continue
            where = f"on {mention.key}"
            recorded = (await self._act_log(ON_ITEMS, key_of(mention.id), where)).acts
            given = (one for one in recorded if one.effect == "automerge" and one.by == act.by)
            if act.effect == "no" or all(one.position != act.position for one in given):
                acts.append(replace(act, where=f"{where} about {key}", is_from_elsewhere=True))
        return acts

    async def _acts_on_parts(self, goal: AncestorItem, known: set[str]) -> list[Act]:
        """Return what people did against the goal's parts before an agent filed the work.

        Otherwise a part that a person has dropped or refused would merge under a new key.
        """
        own = (one.item.filing for one in self._ancestors.items.values() if one.relation == "own")
        filings = [items.act_of(one, "", self._company) for one in own if one.turn]
        parts = [one for one in goal.item.parts if one.id not in known] if filings else []
        if len(parts) > 1:
            await self._reads.load(ON_ITEMS)
        return [
            replace(
                act,
                effect="words",
                where=f"on {part.key}, a part of {goal.item.key}",
                is_from_elsewhere=False,  # an approval on the goal ends it
            )
            for part in parts
            for act in (*items.closing_of(part, self._company), *await self._refusals(part))
            if not all(is_later(act, filing) for filing in filings)
        ]

    async def _refusals(self, part: Part) -> list[Act]:
        """Return the refusals to a part that no `automerge`, merge or person has ended."""
        recorded = (await self._act_log(ON_ITEMS, key_of(part.id), f"on {part.key}")).acts
        acts = [*recorded, *await self._mentions_of(part.id, part.key, with_own=True)]
        ends = [one for one in recorded if one.effect == "automerge"]
        closing = part.closing
        is_done = closing and closing.new == "done" and (closing.by == NODE or not closing.turn)
        return [
            _from_recorded(refusal, "", is_own=False)
            for refusal in acts
            if refusal.effect == "no" and not is_done
            if all(is_later(refusal, one) for one in ends if one.by == refusal.by)
        ]

    # -- conversations ------------------------------------------------------------------

    async def _acts_in_conversation(self, ancestor: AncestorConversation) -> list[Act]:
        """Return people's acts in a conversation, including those still in the mailbox.

        The mailbox is read before the stored acts. A message is recorded before it leaves the
        mailbox, so in this order none is missed. One that is found in both counts once.
        """
        landing = self._landing
        is_task = event_of_log(ancestor.conversation) is not None
        is_own = ancestor.seat == landing.seat and ancestor.conversation in (
            landing.chat,
            landing.last_turn.conversation,
        )
        where = f"in {'a task' if is_task else ancestor.conversation} of {ancestor.seat}"
        waiting = [] if is_task else await self._acts_in_mailbox(ancestor, is_own=is_own)
        key = conversation_key(ancestor.seat, ancestor.conversation)
        # When a turn files, changes or asks for work, its conversation gets an `ActLog`.
        must_exist = ancestor.is_origin and not is_task
        stored = await self._act_log(IN_CONVERSATIONS, key, where, must_exist=must_exist)
        if stored.lacks_acts_after(ancestor.since):
            self._note_unreadable(f"all words {where}")
        acts: dict[str, Act] = {}
        for recorded in (*stored.as_acts(), *waiting):
            if recorded.id in acts or await self._bears_on_work(recorded, ancestor):
                acts[recorded.id] = replace(
                    _from_recorded(recorded, where, is_own=is_own), ancestor=ancestor.name
                )
        for id, at in ancestor.messages:
            if await has_cancelled(self._reads.host.store, ancestor.seat, [id], at):
                self._reasons_to_ask.append(
                    f"It was done for a task of {ancestor.seat} that was cancelled"
                )
        return list(acts.values())

    async def _bears_on_work(self, recorded: Act, ancestor: AncestorConversation) -> bool:
        """Whether an act in a conversation bears on the work.

        An objection must be later than the message that ordered the work, or have come while that
        was delayed. `automerge` may come with that message. An approval in a chat never counts
        here, because it answers only one request.
        """
        if recorded.effect == "automerge":
            return recorded.at >= ancestor.since and await self._has_right(recorded)
        return recorded.effect != "yes" and follows(recorded, ancestor.since)

    async def _acts_in_mailbox(self, ancestor: AncestorConversation, *, is_own: bool) -> list[Act]:
        """Return each act in the conversation's messages that are still in the seat's mailbox."""
        mail = await self._reads.mail(ancestor.seat)
        if len(mail) > MAX_MESSAGES_READ:
            self._note_unreadable(
                f"more than {MAX_MESSAGES_READ:,} messages in the mailbox of {ancestor.seat}"
            )
        found = []
        for event in (
            one for one in mail if one and conversation_identity(one) == ancestor.conversation
        ):
            is_unread = is_own and event.id not in self._landing.last_turn.origin.triggers
            for recorded in acts_in(event, ancestor.seat, self._company):
                self._has_unread_approval |= is_own and recorded.effect == "yes"
                found.append(replace(recorded, text=text_of(event), is_unread=is_unread))
        return found

    # -- both ---------------------------------------------------------------------------

    async def _act_log(
        self, table: StoreTable[ActLog], key: str, where: str, *, must_exist: bool = False
    ) -> ActLog:
        """Return the stored acts of an item or a conversation.

        If the row is damaged, or missing although it `must_exist`, it may have had an objection.
        The result is then empty, and the lineage gets a gap, so that a person decides.
        """
        with suppress(UnreadableRow):
            found = await self._reads.row(table, key)
            if found is not None or not must_exist:
                return found or ActLog()
        self._note_unreadable(f"the stored record of what people did {where}")
        return ActLog()

    async def _has_right(self, automerge: Act) -> bool:
        giver = automerge.giver
        return giver is not None and await self._reads.may_approve(giver, self._landing.seat)

    def _note_unreadable(self, what: str) -> None:
        """Note that `what` could not be read, so objections may be missing."""
        self._is_cut = True
        self._ancestors.gaps.append(what)


def _text_for_uncopied(act: Act) -> str:
    """Return a text to quote for a post of which the item has no copy."""
    return f"(wrote on #{act.thread})" if act.thread and not act.position else ""


def _from_recorded(recorded: Act, where: str, *, is_own: bool) -> Act:
    """Add to a stored act how it bears on the work. `is_own` is about its item or conversation."""
    prefix = {"seat.tell": "in a note to a turn ", "mention": "in a message that bears "}
    return replace(
        recorded,
        where=prefix.get(recorded.operation, "") + where,
        text=recorded.text
        or ("" if recorded.event_id else _WITHOUT_TEXT.get(recorded.operation, "")),
        is_own=is_own and recorded.operation in _SEEN_BY_AGENT,
        is_from_elsewhere=recorded.operation in prefix,
    )
