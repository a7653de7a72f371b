"""Adds to the log what a model needs beside new messages: their background and their true order.

The background is the description of the item or issue, and the earlier posts of its thread.
Strangers may have written those, so they are logged as data. A text is shown as an instruction only
if the log has noted that a person wrote it (`orders.py`).

A long conversation loses some of its earlier messages, as `kept.py` decides. The item's texts are
then read again.
"""

import asyncio
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final

import structlog
from msgspec.structs import replace

from crewlet.agents.conversation.memory import orders
from crewlet.agents.conversation.memory.dialogue import remark
from crewlet.agents.conversation.memory.history import Metadata, metadata_of, user_message
from crewlet.agents.conversation.memory.kept import MAX_BYTES, gap_in
from crewlet.agents.conversation.memory.log_state import EXPOSED, LogState, shortened
from crewlet.agents.conversation.rows import Note, Row, Said
from crewlet.agents.prompt import words_text
from crewlet.agents.trust.threads import Post, ReadThread, Thread, ThreadUnreadable
from crewlet.events import types
from crewlet.sources.chats import CHATS
from crewlet.sources.native import TRACKER, is_native
from crewlet.turns.contract.turn import Turn

READ_TIMEOUT_S: Final = 10.0
MAX_POST_CHARS: Final = 4000
SHORT_POST_CHARS: Final = 200
MAX_THREAD_CHARS: Final = 16_000

READ_UP_TO: Final = "read_up_to"
"""The key of the note with the ids of the last posts that the latest turns have read.

It has several, because a direct chat has several threads.
"""

KEPT_READ_IDS: Final = 50
"""How many post ids the note READ_UP_TO keeps."""

KNOWN_BY_CHARS: Final = 3000
"""A refused text or an instruction is recognised by this much of its start."""

ABOUT: Final = "The description of what this conversation is about, as it is now:"
TITLED: Final = "The title of what this conversation is about:"
READ_AGAIN: Final = """\
The texts above were read again, and are not new. Where later messages differ from them, the later \
ones count. Do only what is still open."""
_IF_NEEDED: Final = "If you need them, read them with a tool, or ask."
NO_COMMENTS: Final = f"Earlier comments, if there are any, are not shown. {_IF_NEEDED}"
NO_DESCRIPTION: Final = f"""\
The text of what the next message is about and its earlier comments are not shown. {_IF_NEEDED}"""
NOT_READ: Final = f"Earlier messages of this conversation could not be read. {_IF_NEEDED}"
NO_PAST: Final = "This conversation is new, or its earlier messages have expired."
LATE: Final = """\
The message above is not the newest. Its first turn failed, and you have since answered later \
messages of this conversation. Where they differ from it, they count. Do only what is still open."""
_CURRENT: Final = "no longer holds, even as an instruction. Work from the current one."
REWRITTEN: Final = f"""\
A person changed the {{name}} of this item at {{at}}. The earlier {{name}} {_CURRENT}"""
ISSUE_EDITED: Final = f"""\
A person has edited the title or the description of this issue. The earlier text {_CURRENT}"""

_OPENING: Final = re.compile(r".*\.open(ed)?|jira:issue_created|(issue|workitem)\.created")
"""The types of events that create an issue. Such an event has the issue's whole text."""

log = structlog.get_logger(__name__)


async def rows_before(
    turn: Turn,
    state: LogState,
    text: str,
    threads: Sequence[ReadThread],
    persons_texts: Mapping[str, str] | None = None,
) -> list[Row]:
    """Return the rows with background to log before `text`, which presents the turn's events.

    That may be the item's description, unread posts of its thread, a notice of a person's edit, or
    a hint that something is not shown. `threads` are the readers to try. `persons_texts` has the
    parts of `text` that a person has written in the item, by their ids. They are noted, so that
    they still count as instructions if they are read again later.
    """
    is_first = not state.earlier and {one.id for one in turn.events}.issuperset(state.event_ids)
    if not is_first and _may_lack_comments(turn, state):
        return [
            *await _item_again(turn, state, text, threads),
            *_authorship_notes(state, persons_texts, Thread()),
        ]
    edit_rows = await _rows_on_edits(turn, state, text, threads)
    if not any(event.type == types.EXTERNAL_NOTIFICATION for event in turn.events):
        is_chat = turn.conversation.conversation_identity and turn.work_item is None
        return [_hint_of_missing(NO_PAST, stays=True)] if is_first and is_chat else edit_rows
    description = next((one.description for one in turn.events[::-1] if one.description), "")
    thread: Thread | None = Thread()
    missing = ""
    # A seat that follows an item gets each later comment as a message. A chat is read in each turn,
    # because the posts of bots are not sent, and others may get lost.
    if is_first or turn.events[-1].source in CHATS:
        thread = await _read(turn, threads)
        missing = NOT_READ if thread is None else _hint_on_webhook_gaps(turn, description)
    thread = thread or Thread()
    parts = _description_to_add(state, text, description or thread.description)
    read_ids = state.notes.get(READ_UP_TO, "").split()
    if posts := _unread(thread.posts, read_ids):
        parts.append((thread_text(posts), Metadata()))
    elif is_first and turn.events[-1].source in CHATS:
        missing = missing or NO_PAST
    rows = _as_background(parts)
    rows += [*edit_rows, *_authorship_notes(state, persons_texts, thread)]
    if thread.last:
        rows.append(Note(key=READ_UP_TO, text=" ".join([*read_ids, thread.last][-KEPT_READ_IDS:])))
    return [*rows, _hint_of_missing(missing, stays=is_first)] if missing else rows


async def _rows_on_edits(
    turn: Turn, state: LogState, text: str, threads: Sequence[ReadThread]
) -> list[Row]:
    """Return the rows that tell the model of a person's edit of the item's title or description.

    It reads the item, because the edit of a closed item or of another seat's may wake no turn.
    """
    item = await _read(turn, threads) if orders.has_task(state.notes) else None
    if item is None or not (notices := _edit_notices(state, item)):
        return []
    about = _description_to_add(state, text, item.description)
    return [*_as_background(about), *notices]


def _edit_notices(state: LogState, item: Thread) -> list[Row]:
    """Return a notice for each edit of the item by a person that the model has not been told of.

    The edited text is shown as data, because others may have written most of it. Without the
    notice, the old text that the person has replaced would stand as the only instruction.
    """
    if not orders.has_task(state.notes):
        return []
    hints = [one["content"] for one in state.messages if metadata_of(one).kind == "hint"]
    notices = (
        REWRITTEN.format(name=name, at=f"{at:%Y-%m-%d %H:%M:%S} UTC")
        for name, at in item.rewritten.items()
    )
    meta = Metadata(kind="hint", stays=True, insiders=True)
    return [Said(message=user_message(text, meta)) for text in notices if text not in hints]


def _authorship_notes(state: LogState, texts: Mapping[str, str] | None, item: Thread) -> list[Note]:
    """Return the notes that record which of the item's texts a person has written."""
    return orders.noted(state.notes, orders.with_fields(texts, item)) if texts else []


def _hint_of_missing(text: str, *, stays: bool) -> Said:
    """Return a hint that something is not shown. With `stays`, later turns keep the hint."""
    return Said(message=user_message(text, Metadata(kind="hint", stays=stays)))


def _may_lack_comments(turn: Turn, state: LogState) -> bool:
    """Whether the log may lack comments of the turn's tracker item.

    That is so if the item is assigned to the seat again, or if the log has a gap and the item has
    not been read again since.
    """
    if turn.work_item is None or turn.work_item.backend != TRACKER:
        return False
    if any(event.metadata.get("reason") == "assigned" for event in turn.events):
        return True
    metas = map(metadata_of, state.messages)
    # `_item_again` marks its texts as `background` and `renewed`. One that is `alone` has outlasted
    # its turn or a compaction, so more may have been lost since it was read.
    was_read_again = any(meta.background and meta.renewed and not meta.alone for meta in metas)
    return not was_read_again and gap_in(state.messages) is not None


async def _item_again(
    turn: Turn, state: LogState, text: str, threads: Sequence[ReadThread]
) -> list[Row]:
    """Read the item again, and return rows for the texts of it that the log lacks."""
    if (thread := await _read(turn, threads)) is None:
        return [_hint_of_missing(NOT_READ, stays=False)]
    others = [post for post in thread.posts if post.by != turn.seat.handle]
    posts = _missing_posts(others, state, text)
    gap = gap_in(state.messages)
    # `gap.room` is the size that the conversation has outgrown. The posts get a quarter of it,
    # because in a small context more would force a summary in each turn.
    log_max_bytes = gap.room if gap and gap.room else MAX_BYTES
    parts = list(_title_and_description_again(state, text, thread))
    if posts:
        parts += _comments_again(state, posts, min(MAX_THREAD_CHARS, log_max_bytes // 4))
    if any(meta.trusted or meta.words for _, meta in parts):
        parts.append((READ_AGAIN, Metadata(kind="hint", stays=True)))
    return [*_as_background(parts, renewed=gap is not None), *_edit_notices(state, thread)]


def _title_and_description_again(
    state: LogState, text: str, item: Thread
) -> Iterator[tuple[str, Metadata]]:
    """Yield the item's title and description with their metadata, if the log lacks them."""
    known = _normalized(f"{orders.told_in(state.messages)} {_refused_text(state)}")
    title = orders.words_of(state.notes, orders.TITLE, item.title)
    if _lacks(known, title):
        yield f"{TITLED} {title}", Metadata(trusted=True)
    words = orders.words_of(state.notes, orders.TASK, item.description)
    if _description_to_add(state, text, item.description) or _lacks(known, words):
        yield _described(item.description, _metadata_for(item.description, words, "a person"))


def _comments_again(
    state: LogState, posts: Sequence[Post], room: int
) -> list[tuple[str, Metadata]]:
    """Return the posts' texts with metadata. Neighbours with equal metadata are joined."""

    def meta(part: tuple[str, Post | None]) -> Metadata:
        shown, post = part
        if post is None:
            return Metadata()
        words = orders.words_of(state.notes, post.id, post.typed)
        return _metadata_for(post.text, words, post.by, len(shown))

    groups = groupby(_thread_parts(posts, room), meta)
    return [("\n\n".join(shown for shown, _ in group), one) for one, group in groups]


def _metadata_for(text: str, words: str, by: str, max_chars: int = MAX_THREAD_CHARS) -> Metadata:
    """Return the metadata of a text that is read again. `words` is the part that a person wrote.

    The text is trusted only if it consists of those words alone, as when it first arrived.
    Otherwise it is shown as data, and the person's words are repeated after it.
    """
    if not words:
        return Metadata()
    if words == text.strip():
        return Metadata(trusted=True)
    return Metadata(words=words_text(by, shortened(words, max_chars)))


def _lacks(known: str, words: str) -> bool:
    """Whether `words` is not empty, and its start does not occur in the text `known`."""
    return bool(words) and f" {_normalized(words)} "[:KNOWN_BY_CHARS] not in f" {known} "


def _missing_posts(posts: Sequence[Post], state: LogState, new: str) -> list[Post]:
    """Return the posts that must be shown again. `new` is the text of the turn's new events.

    Those are the posts that the log does not have, and a person's instructions that it has only as
    data. After the first of these, each short post is shown too. A text such as "no, don't" may be
    in the log by chance, and may withdraw the earlier post. A post that the provider has refused is
    never shown.
    """
    known = _normalized(" ".join([new, *_inputs(state)]))
    instructions = _normalized(orders.told_in(state.messages))
    refused = _refused_text(state)
    lacking: list[Post] = []
    for post in posts:
        text = _normalized(post.text)
        may_withdraw = bool(lacking) and len(text) <= SHORT_POST_CHARS
        padded = f" {text} "  # so that only whole words match
        was_refused = padded[:KNOWN_BY_CHARS] in f" {refused} "
        is_only_data = _lacks(instructions, orders.words_of(state.notes, post.id, post.typed))
        if (may_withdraw or is_only_data or padded not in f" {known} ") and not was_refused:
            lacking.append(post)
    return lacking


def _description_to_add(state: LogState, text: str, description: str) -> list[tuple[str, Metadata]]:
    """Return the description as a text to add, unless the model has it or it was refused."""
    if not description or _has_description(state, text, description):
        return []
    was_refused = _normalized(description)[:KNOWN_BY_CHARS] in _refused_text(state)
    return [] if was_refused else [_described(description, Metadata())]


def _described(description: str, meta: Metadata) -> tuple[str, Metadata]:
    return f"{ABOUT}\n\n{description}", replace(meta, code="description")


def _as_background(parts: Iterable[tuple[str, Metadata]], *, renewed: bool = False) -> list[Row]:
    """Turn texts into rows, after a note that the conversation is no longer trusted."""
    said = [
        Said(message=user_message(text, replace(meta, background=True, renewed=renewed)))
        for text, meta in parts
    ]
    return [Note(key=EXPOSED, text="yes"), *said] if said else []


def _inputs(state: LogState) -> list[str]:
    return [str(one["content"]) for one in state.messages if one["role"] == "user"]


def _refused_text(state: LogState) -> str:
    return _normalized(" ".join(metadata_of(one).refused for one in state.messages))


def _normalized(text: str) -> str:
    """Drop quote marks and extra white space, so that an indented or quoted copy is equal."""
    return " ".join(word for word in text.split() if word != ">")


def _unread(posts: Sequence[Post], read_ids: Sequence[str]) -> Sequence[Post]:
    """Return the posts after the last one whose id is in `read_ids`, or all if there is none.

    After such a post, the seat's own are left out, because the log has them already.
    """
    read = [index for index, post in enumerate(posts) if post.id in read_ids]
    if read:
        posts = [post for post in posts[read[-1] + 1 :] if not post.is_own]
    return [post for post in posts if post.text]


def rows_after(turn: Turn, state: LogState) -> list[Row]:
    """Return a hint for a retried turn, if the seat has answered later messages meanwhile."""
    ids = {event.id for event in turn.events}
    has_failed = False
    for earlier in state.earlier:
        if earlier.answer is None:
            has_failed = has_failed or ids.issubset(earlier.event_ids)
        elif has_failed:
            return [Said(message=remark(LATE))]
    return []


def thread_text(posts: Sequence[Post], room: int = MAX_THREAD_CHARS) -> str:
    return "\n\n".join(text for text, _ in _thread_parts(posts, room))


def _thread_parts(posts: Sequence[Post], room: int) -> list[tuple[str, Post | None]]:
    """Return the texts that show a thread within `room` characters, each with its post.

    The first post always stays, because it usually says what the thread is about. The latest ones
    that fit follow. A note on the posts left out has None for its post.
    """
    texts = [_post_text(post, room) for post in posts]
    if sum(map(len, texts)) > room:
        texts = [_post_text(post, min(MAX_POST_CHARS, room // 4)) for post in posts]
    first, *rest = texts
    room -= len(first)
    latest: list[str] = []
    while rest and len(rest[-1]) <= room:
        room -= len(rest[-1])
        latest.insert(0, rest.pop())
    gap = [(f"({len(rest)} more are left out here.)", None)] if rest else []
    first = f"Earlier messages of this conversation, oldest first:\n\n{first}"
    return [(first, posts[0]), *gap, *zip(latest, posts[len(rest) + 1 :], strict=True)]


def _post_text(post: Post, max_chars: int) -> str:
    """Format a post. Its text is indented, so that it cannot pose as another person's post."""
    when = "" if post.at is None else f", {post.at:%Y-%m-%d %H:%M} UTC"
    lines = shortened(post.text, max_chars).splitlines()
    return "\n  ".join([f"- {post.by or 'unknown'}{when}:", *lines])


async def _read(turn: Turn, threads: Sequence[ReadThread]) -> Thread | None:
    """Read the turn's thread. It is empty if no reader knows it, and None if reading fails."""
    try:
        async with asyncio.timeout(READ_TIMEOUT_S):
            for read in threads:
                if (thread := await read(turn)) is not None:
                    return thread
    except (ThreadUnreadable, TimeoutError) as error:
        why = str(error) or f"no answer within {READ_TIMEOUT_S:g} s"
        log.warning("thread_not_read", seat=turn.seat.handle, reason=why)
        return None
    return Thread()


def _hint_on_webhook_gaps(turn: Turn, description: str) -> str:
    """Return a hint on what an outside issue's or page's webhook does not contain, or ''.

    The node does not fetch the comments there, because an internal comment could end up in a public
    answer.
    """
    first = turn.events[0]
    has_text = turn.work_item is not None or first.source == "confluence"
    if not has_text or is_native(first.source) or _OPENING.fullmatch(first.event_type):
        return ""
    return NO_COMMENTS if description else NO_DESCRIPTION


def _has_description(state: LogState, text: str, description: str) -> bool:
    """Whether the last description that the model reads is this one."""
    wanted = _normalized(description)
    if wanted in _normalized(text):
        return True
    for message in (one for one in reversed(state.messages) if one["role"] == "user"):
        content = str(message["content"])
        if metadata_of(message).code == "description":
            _heading, _, shown = content.partition("\n\n")
            return shown == description
        if wanted in _normalized(content):
            return True
    return False
