"""Gives a turn its seat's lessons, and stores new ones from it.

A lesson is a rule that a seat reads in all its conversations. A person teaches one with a line
`remember:`, and a model has the tools `remember` and `forget`.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any, Final

from msgspec.structs import replace

from actors.admin import Refused
from crewlet.agents.conversation.copies import tagged
from crewlet.agents.conversation.memory.handover import PROGRAM_SESSION
from crewlet.agents.trust.exposure import words_of_verdict
from crewlet.company import Company
from crewlet.features.knowledge.learning.lesson import (
    MAX_KEY,
    MAX_QUOTE,
    MAX_TEXT,
    Lesson,
    Version,
    checked,
    checked_key,
    key_for,
    one_line,
    scoped,
)
from crewlet.features.knowledge.learning.lessons import Lessons
from crewlet.features.knowledge.learning.opening import Part
from crewlet.features.knowledge.learning.teaching import WITHOUT_BLOCK, paragraphs_in, teachings
from crewlet.framework.feature import Host
from crewlet.turns.context import root_of
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn, state_of
from crewlet.turns.messages.outsiders import OUTSIDER

_TEXT: Final = {"type": "string"}
_KEY: Final = _TEXT | {"description": "A short name"}

FORGET: Final = Tool(
    name="forget",
    description="Remove one of your lessons.",
    parameters={"type": "object", "properties": {"key": _KEY}, "required": ["key"]},
    writes=True,
    idempotent=True,
    private=True,
)
REMEMBER: Final = Tool(
    name="remember",
    description="Keep a lesson for later turns. Also takes: tool, skill, about (github:ada).",
    outline={
        "type": "object",
        "properties": {
            "key": _KEY,
            "text": _TEXT | {"description": f"Up to {MAX_TEXT} characters"},
        },
        "required": ["key", "text"],
    },
    parameters={
        "type": "object",
        "properties": dict.fromkeys(("key", "text", "tool", "skill", "about"), _TEXT),
        "required": ["key", "text"],
    },
    writes=True,
    idempotent=True,
    private=True,
)

HEADING: Final = (
    "Your lessons, oldest first, each with its key for `forget` and its source. "
    "If two disagree, the later one wins. Follow them:"
)
OWN_HEADING: Final = (
    "Your lessons that no person has reviewed, oldest first, each with its key for `forget`. "
    "If two disagree, the later one wins, but never against a person's:"
)
NOT_KEPT_FOR_MODEL: Final = (
    f"A line `remember:` of {{by}} is not among them: it has over {MAX_TEXT} characters, it "
    "leads into a code block or a quotation, its comment is very long, it was "
    "undone, or you have too many lessons. Tell them so; `crewlet lesson add` gives the reason."
)
NOT_KEPT_FOR_AUTHOR: Final = (
    "@{by} your line `remember:` was not kept. Add it with `crewlet lesson add`."
)
PARTLY_KEPT_FOR_MODEL: Final = f"The new lesson of {{by}} {WITHOUT_BLOCK}. Tell them so."
PARTLY_KEPT_FOR_AUTHOR: Final = (
    f"@{{by}} your lesson {WITHOUT_BLOCK}. Add that with `crewlet lesson add`."
)
IN_VERDICT_FOR_MODEL: Final = (
    "The line `remember:` in the answer of {by} counts only for this work. "
    "Tell them so; `crewlet lesson add` makes it a lesson."
)
PROPOSED: Final = "Proposed. It takes effect only if a person accepts it."

_LAST_REMOVAL_NOTE: Final = "lessons_taken_back"
"""Names a note in the conversation log.

It has the time of the last removal of a lesson for which an agent program's session was dropped.
"""


class TurnLessons:
    """The lessons and the two tools of each turn. Its methods raise StoreUnavailable."""

    def __init__(self, host: Host, lessons: Lessons) -> None:
        self._host = host
        self._lessons = lessons

    async def learn_from_people(self, turn: Turn) -> Turn:
        """Keep each line `remember:` before the turn starts, whatever its handler then does."""
        company = self._host.company()
        handle = turn.seat.handle
        for one in teachings(turn, company) if handle in company.remembering else ():
            if not one.is_whole:
                continue
            new = self._new_version(turn, one.text)
            new = replace(new, source="person", by=one.by, event=one.event, quote="")
            # If the lesson is refused, `part` asks the model to tell its author.
            with suppress(Refused):
                key = key_for(checked("text", one.text, MAX_TEXT))
                await self._lessons.change(handle, key, new.written_to, one.by, turn)
        return turn

    async def learn_without_turn(self, turn: Turn) -> list[str]:
        """Learn from a turn that will not run. Return a notice for each author of a lost line."""
        await self.learn_from_people(turn)
        if turn.seat.handle not in self._host.company().remembering:
            return []
        return self._notices(
            turn, await self._lessons.of_turn(turn), NOT_KEPT_FOR_AUTHOR, PARTLY_KEPT_FOR_AUTHOR
        )

    def _notices(self, turn: Turn, rows: Sequence[Lesson], lost: str, in_part: str) -> list[str]:
        """Return a notice for each author whose `remember:` line was not kept whole.

        `lost` and `in_part` are the templates for a line that was not kept, and one kept only in
        part.
        """
        kept = {row.active.text for row in rows if row.active}
        notices = {
            (in_part if one.text in kept else lost).format(by=one.by)
            for one in teachings(turn, self._host.company())
            if one.text not in kept or one.loses_block
        }
        return sorted(notices)

    async def part(self, turn: Turn) -> Part:
        """Return the part of the prompt that lists the seat's lessons.

        Lessons for a tool or a skill are shown elsewhere. One about a sender is shown only if the
        turn has an event from that sender.
        """
        company = self._host.company()
        if turn.seat.handle not in company.remembering:
            return Part()
        rows = await self._lessons.of_turn(turn)
        await self._drop_outdated_session(turn, rows)
        senders = {f"{event.source}:{event.sender}".casefold() for event in turn.events}
        shown = [
            row
            for row in rows
            if (one := row.active) and not (one.tool or one.skill)
            if not one.about or one.about.casefold() in senders
        ]
        lines = [
            *lines_of([row for row in shown if _is_from_person(row)]),
            *self._notices(turn, rows, NOT_KEPT_FOR_MODEL, PARTLY_KEPT_FOR_MODEL),
            *_verdict_notices(turn, rows),
        ]
        unreviewed = list(lines_of([row for row in shown if not _is_from_person(row)]))
        return Part(
            instructions="\n".join([HEADING, *lines]) if lines else "",
            text="\n".join([OWN_HEADING, *unreviewed]) if unreviewed else "",
            lessons=tuple(row.id for row in shown),
        )

    async def _drop_outdated_session(self, turn: Turn, rows: Sequence[Lesson]) -> None:
        """Drop an agent program's session if a lesson was undone or removed since the last turn.

        The program would otherwise still have the old lesson in its own history.
        """
        times = [
            one.decided_at or one.at
            for row in rows
            for one in row.versions
            if one.undone_by or (one.state == "removed" and not one.draft)
        ]
        if not times:
            return
        from crewlet.agents.calls.session import agent_session  # most handlers never need it

        log = (await agent_session(turn)).log
        start = log.state.start
        earlier = log.state.earlier
        if not log.note(PROGRAM_SESSION) or not earlier or start is None:
            return
        # Only a removal between the last turn and this one counts, and only once. A rerun of this
        # turn must go on with the session of its first attempt.
        latest = max((at for at in times if earlier[-1].at <= at <= start.at), default=None)
        if latest is not None and log.note(_LAST_REMOVAL_NOTE) != latest.isoformat():
            await log.set_note(PROGRAM_SESSION, "")
            await log.set_note(_LAST_REMOVAL_NOTE, latest.isoformat())

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        """Return `forget` and `remember`, if the seat has a memory.

        `forget` is marked as `needed` only if the seat has had a lesson; `_cached_since` says when.
        """
        company = self._host.company()
        if turn.seat.handle not in company.remembering:
            return ()
        rows = await self._lessons.of_turn(turn) if company.has_model(turn.seat.handle) else ()
        since = _cached_since(turn) or self._host.clock.now()
        had_one = any(one.at < since for row in rows for one in row.versions)
        return replace(FORGET, needed=had_one), REMEMBER

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        try:
            if name == FORGET.name:
                return await self._forget(turn, checked("key", arguments.get("key"), MAX_KEY))
            return await self._remember(turn, checked_key(arguments.get("key")), arguments)
        except Refused as error:
            return ToolResult(f"Not kept: {error}.", failed=True)

    async def _remember(self, turn: Turn, key: str, arguments: Mapping[str, Any]) -> ToolResult:
        new = self._new_version(turn, checked("text", arguments.get("text"), MAX_TEXT))
        new = scoped(new, *map(arguments.get, ("tool", "skill", "about")))
        row, _ = await self._change(turn, key, new)
        return ToolResult("Remembered." if new.says_the_same(row.active) else PROPOSED)

    async def _forget(self, turn: Turn, key: str) -> ToolResult:
        rows = await self._lessons.for_model(turn.seat.handle)
        if (old := next((row.active for row in rows if row.key == key), None)) is None:
            known = (
                ", ".join(_tagged_for_erasure(row, row.key) for row in rows if row.active) or "none"
            )
            return ToolResult(f"There is no lesson {key!r}. Your lessons: {known}.")
        new = replace(self._new_version(turn, old.text), state="removed", removes=True)
        row, _ = await self._change(turn, key, new)
        return ToolResult("Forgotten." if row.active is None else PROPOSED)

    async def _change(self, turn: Turn, key: str, new: Version) -> tuple[Lesson, bool]:
        """Store a lesson that the model wrote, or only propose it if a person must accept it.

        It is only proposed if the turn may have read text from outside, and either the seat's
        lessons are reviewed or an outsider has written in the conversation.
        """
        from crewlet.agents.calls.session import agent_session

        company = self._host.company()
        handle = turn.seat.handle
        session = await agent_session(turn)
        is_exposed = session.exposed or _can_read_unseen_text(company, handle)
        # The turn also reads the conversation's earlier messages, which may be an outsider's.
        has_only_insiders = session.insiders and not session.log.note(OUTSIDER)
        needs_person = is_exposed and (company.reviews_lessons(handle) or not has_only_insiders)
        change = new.proposed_to if needs_person else new.written_to
        return await self._lessons.change(handle, key, change, handle, turn)

    def _new_version(self, turn: Turn, text: str) -> Version:
        """Return a new active version with this text, as written by the turn's agent."""
        return Version(
            state="active",
            text=text,
            source="agent",
            at=self._host.clock.now(),
            by=turn.seat.handle,
            turn_id=turn.turn_id,
            conversation=turn.conversation.conversation_identity,
            root=root_of(turn),
            quote=one_line(turn.events[-1].body[:4000])[:MAX_QUOTE] if turn.events else "",
        )


def _can_read_unseen_text(company: Company, handle: str) -> bool:
    """Whether the seat can read text that the node never sees.

    That is so if it has a checkout, or is an agent program with tools of its own.
    """
    workspace = company.workspaces.get(handle)
    seat = company.seat(handle)
    handler = None if seat is None else company.handler_of(seat)
    program = None if handler is None else handler.program
    # Without a repository, only Claude Code has no tools of its own, unless `args` add some.
    has_tools = program is not None and (program.name != "claude" or bool(program.args))
    return has_tools or bool(workspace and workspace.repo)


def _cached_since(turn: Turn) -> datetime | None:
    """Return the start time of the oldest turn that the model's request still has in full.

    `forget` is only marked as needed if the seat had a lesson by then. A tool that appeared later
    would end the provider's cache, and make the model's earlier reasoning invalid.
    """
    from crewlet.agents.calls.session import AgentSession
    from crewlet.agents.conversation.memory.carry_over import whole_since

    session = state_of(turn).session
    if not isinstance(session, AgentSession) or (start := session.log.state.start) is None:
        return None
    return whole_since(start)


def _verdict_notices(turn: Turn, rows: Sequence[Lesson]) -> Iterator[str]:
    """Yield a notice for each `remember:` in an answer to a request, which teaches no lesson."""
    kept = {row.active.text for row in rows if row.active}
    for words in filter(None, map(words_of_verdict, turn.events)):
        if any(one.text not in kept for one in paragraphs_in(words.text)):
            yield IN_VERDICT_FOR_MODEL.format(by=words.by)


def _is_from_person(row: Lesson) -> bool:
    """Whether a person wrote or accepted the lesson.

    Any other lesson may repeat what a stranger wrote, so the model gets it as data, not as an
    instruction.
    """
    return row.active is not None and (
        row.active.source == "person" or bool(row.active.accepted_by)
    )


def lines_of(rows: Sequence[Lesson]) -> Iterator[str]:
    """Yield a prompt line for each active lesson, oldest first."""
    for row in sorted(rows, key=lambda row: row.active.at.timestamp() if row.active else 0):
        if (one := row.active) is not None:
            source = {"person": f"from {one.by}", "agent": "your own", "unknown": "an old note"}
            remarks = [
                source[one.source],
                one.accepted_by and f"accepted by {one.accepted_by}",
                one.about and f"about {one.about}",
            ]
            line = f"{row.key}: {one.text} ({', '.join(filter(None, remarks))})"
            yield f"- {_tagged_for_erasure(row, line)}"


def _tagged_for_erasure(row: Lesson, text: str) -> str:
    """Tag a text that shows the active version, so that an erasure finds it in a log."""
    assert row.active is not None
    return tagged("lesson", row.active.root_at(row.handle) or row.active.turn_id, text)
