"""Migration: tags the lessons and episodes that releases up to 0.11.0 have logged.

A lesson that a model has read is copied into the log of that conversation, and so is an episode.
Today each copy has a tag with the id of its origin, by which an erasure of that origin finds it.

Those releases logged only the wording, so the patterns here follow all of their wordings. A copy
whose lesson or episode the seat no longer has gets the id ANY_ORIGIN, which each erasure removes.
"""

import re
from collections.abc import Iterable, Sequence
from datetime import timedelta
from functools import partial
from typing import Final

import msgspec
import structlog
from msgspec.structs import replace

from crewlet.agents.conversation import copies
from crewlet.agents.conversation.injected_texts import edited
from crewlet.agents.conversation.log_store import started_at
from crewlet.agents.conversation.memory.handover import PROGRAM_SESSION
from crewlet.agents.conversation.transcripts.search import log_keys, stored_spans, text_of
from crewlet.agents.conversation.transcripts.segments import Segments
from crewlet.agents.conversation.transcripts.span import Span, raw
from crewlet.agents.conversation.transcripts.transcript import LogStorage, Transcript
from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.features.knowledge.learning.episodes import EPISODES, Episode, described
from crewlet.features.knowledge.learning.lesson import Lesson
from crewlet.features.knowledge.learning.lessons import LESSONS

AT_ONCE: Final = 16

_MAY_HAVE_COPY: Final = re.compile(rb"Your lesson|# The skill |# Turn of ")
"""A pattern that each stored row with a copy matches."""

_HEADING: Final = re.compile(
    r"Your lessons?(?: for this (?:tool|skill)|(?:,| that no person has reviewed,) oldest [^:]*):"
)
_SOURCE: Final = r" \((?:from .*?|your own|an old note)(?:, .*?)?\)"
_LESSON: Final = re.compile(rf"(.*){_SOURCE}")
_EPISODE: Final = re.compile(r"# Turn of [\d-]{10} [\d:]{5} UTC(?: (.+)\n)?")
_UNKNOWN_KEY_RESULT: Final = re.compile(r"(There is no lesson .*?\. Your lessons: )(.*?)(\.?)")
"""The result of `forget` for an unknown key, which lists the keys of the seat's lessons."""

_CUT: Final = re.compile(r"(\n\[\d+ characters left out\]\n)")
"""Stands for the middle of a long result of a program's call."""

_COMPACTION_SUFFIX: Final = " [the rest of this old result was removed]"
_ERASED: Final = "[erased]"
_ERASED_EPISODE: Final = "# Turn of an erased conversation"

_LINE_END: Final = re.compile(
    rf"({_HEADING.pattern}|{_SOURCE}|{re.escape(_ERASED)}) (?=- |Not made)| (?=Your lessons? for)"
)
"""Where a line has ended, in a result that a compaction has put on one line."""

_RECALLED: Final = re.compile(r'"recalled:[0-9a-f]{12}"')
"""The key of a note that said that a program's session has an episode."""

log = structlog.get_logger(__name__)


class Tagger:
    """Tags the copies of the lessons and episodes of the seat `handle`. No I/O."""

    def __init__(self, handle: str, lessons: Sequence[Lesson], episodes: Sequence[Episode]) -> None:
        self._handle = handle
        versions = [
            (row.key, one.text, _id_of(one.root_at(handle) or one.turn_id))
            for row in lessons
            for one in row.versions
            if not (one.draft or one.removes or one.state == "removed")
        ]
        self.lesson_ids = {id for _, _, id in versions if id}
        self._lessons = {f"- {key}: {text}": id for key, text, id in versions}
        # `forget` lists "none" if there is no lesson. A key may itself contain the separator.
        self._keys = {part: id for key, _, id in versions for part in key.split(", ")}
        self._keys = {"none": "", _ERASED: "", **self._keys}
        self._episodes = {
            _on_one_line(described(one)): _id_of(one.origin_at(handle)) for one in episodes
        }

    def tagged(self, text: str) -> str:
        """Return the text with its copies tagged. A repeat changes nothing."""
        if copies.ids_in(text):
            return text
        body = text.removesuffix(_COMPACTION_SUFFIX)
        ending = text[len(body) :]  # not empty if a compaction has shortened the text
        if _EPISODE.match(body) or body.startswith(_ERASED_EPISODE):
            borders = "( (?=# Turn of ))" if ending else rf"{_CUT.pattern[:-1]}|\n\n)"
            pieces = re.split(borders, body)  # episodes at even indexes, separators at odd ones
            pieces[::2] = map(self._episode, pieces[::2])
            return "".join(pieces) + ending
        if keys := _UNKNOWN_KEY_RESULT.fullmatch(body):
            ids = ((key, self._keys.get(key, copies.ANY_ORIGIN)) for key in keys[2].split(", "))
            return keys[1] + ", ".join(_tag("lesson", *one) for one in ids) + keys[3] + ending
        if ending:  # the compaction has joined the lines, so split them again
            lines = _LINE_END.sub("\\1\n", body)
            tagged = self._lists(lines)
            return text if tagged == lines else tagged.replace("\n", " ") + ending
        return self._lists(text)

    def _episode(self, piece: str) -> str:
        if piece == _ERASED_EPISODE:
            return piece
        heading = _EPISODE.match(piece)
        if heading and heading[1]:  # the heading names the episode's conversation
            return copies.tagged("episode", f"{self._handle}/{heading[1]}", piece)
        return _tag("episode", piece, _id_by_text(_on_one_line(piece), self._episodes))

    def _lists(self, text: str) -> str:
        """Tag the lists of lessons. Each follows a heading, and has a line for each lesson."""
        if not (_HEADING.search(text) or text.startswith("# The skill ")):
            return text
        lines = text.split("\n")
        in_list = False
        has_cut = False
        for index, line in enumerate(lines):
            # A lesson is an entry below a heading. After a cut, which may have taken the heading
            # and the start of a line, it is any line that ends with a lesson's source.
            if (in_list and line.startswith("- ")) or (has_cut and _LESSON.fullmatch(line)):
                lines[index] = self._lesson(line)
            else:
                in_list = _HEADING.fullmatch(line) is not None
                has_cut = has_cut or _CUT.fullmatch(f"\n{line}\n") is not None
        return "\n".join(lines)

    def _lesson(self, line: str) -> str:
        """Tag a line that may be cut at either end."""
        if (text := line.removeprefix("- ")) == _ERASED:
            return line
        whole = _LESSON.fullmatch(line)
        id = _id_by_text(whole[1] if whole else line, self._lessons)
        return line.removesuffix(text) + _tag("lesson", text, id)


def _id_of(origin: str) -> str:
    return origin and copies.origin_id(origin)


def _id_by_text(piece: str, ids_by_text: dict[str, str]) -> str:
    """Return the id of the text that equals or contains `piece`; ANY_ORIGIN unless just one."""
    if piece in ids_by_text:
        return ids_by_text[piece]
    ids = {id for text, id in ids_by_text.items() if piece in text}
    return ids.pop() if len(ids) == 1 else copies.ANY_ORIGIN


def _tag(kind: copies.Kind, text: str, id: str) -> str:
    return copies.between_tags(kind, id, text) if id and text else text


def _on_one_line(text: str) -> str:
    return " ".join(text.split())


def _converted(tagger: Tagger, in_session: Iterable[str], span: Span) -> Span:
    """Return the span, a stretch of a log's rows, with its copies tagged.

    `in_session` has the ids of the copies that an agent program's session may have. They are noted
    in each row that starts a turn.
    """

    def convert(row: bytes) -> bytes:
        row = edited(row, tagger.tagged) if _MAY_HAVE_COPY.search(row) else row
        if not in_session or started_at(row) is None or copies.PROGRAM_COPIES.encode() in row:
            return row
        start = msgspec.json.decode(row)
        start.setdefault("notes", {})[copies.PROGRAM_COPIES] = copies.noted("", in_session)
        return msgspec.json.encode(start)

    return replace(span, rows=raw(convert(bytes(row)) for row in span.rows))


async def _convert_log(storage: LogStorage, tagger: Tagger, key: str) -> None:
    """Write the log again if it changes. Until that has ended, its old rows are still found."""
    name, in_session = "", set[str]()
    try:
        is_changed = await Segments(storage.store, key).is_half_rewritten()
        async for span in stored_spans(storage.store, key):
            name, text = span.conversation, text_of(span)
            is_changed = is_changed or _converted(tagger, (), span) != span
            if f'"{PROGRAM_SESSION}"' in text:
                in_session |= tagger.lesson_ids
            if _RECALLED.search(text):
                in_session.add(copies.ANY_ORIGIN)
        if is_changed or in_session:
            transcript = Transcript(storage, key.partition(".")[0], name)
            await transcript.rewrite(partial(_converted, tagger, in_session))
    except UnreadableRow as error:
        log.warning("conversation_log_unreadable", key=key, error=str(error))


async def _tag_copies(upgrade: Upgrade) -> None:
    store = archive_of(upgrade.store)
    storage = LogStorage(
        store, upgrade.clock, timedelta(hours=upgrade.settings.log_retention_hours)
    )
    logs = await log_keys(store)
    for handle in sorted({key.partition(".")[0] for key in logs}):
        lessons = [row.value for row in await LESSONS.readable(store, f"{handle}.")]
        episodes = [row.value for row in await EPISODES.readable(store, f"{handle}.")]
        convert = partial(_convert_log, storage, Tagger(handle, lessons, episodes))
        own = [key for key in logs if key.startswith(f"{handle}.")]
        await upgrade.each(own, convert, at_once=AT_ONCE)


TAG_COPIES: Final = Step("copies", _tag_copies)
