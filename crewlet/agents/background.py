"""What a model needs beside new messages: what their conversation is about, and their true order.

Strangers may have written a description or a thread, so both are logged as data from outside.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from typing import Final

import structlog

from crewlet.agents.history import hint
from crewlet.agents.log_state import EXPOSED, LogState, shortened
from crewlet.agents.rows import Note, Row, Said
from crewlet.agents.threads import CHATS, Post, ReadThread, Thread, ThreadUnreadable
from crewlet.events import types
from crewlet.sources.native import is_native
from crewlet.turns.contract.turn import Turn

READ_S: Final = 10.0
MAX_POST_CHARS: Final = 4000
MAX_THREAD_CHARS: Final = 16_000

READ_UP_TO: Final = "read_up_to"
"""The note with `Thread.last` of the latest turns. A direct chat has several threads."""

KEPT_MARKS: Final = 50

ABOUT: Final = "The description of what this conversation is about, as it is now:"
_IF_NEEDED: Final = "If you need them, read them with a tool, or ask."
NO_COMMENTS: Final = f"Earlier comments, if there are any, are not shown. {_IF_NEEDED}"
NO_DESCRIPTION: Final = f"""\
The text of what the next message is about and its earlier comments are not shown. {_IF_NEEDED}"""
LATE: Final = """\
The message above is not the newest. Its first turn failed, and you have since answered later \
messages of this conversation. Where they differ from it, they count. Do only what is still open."""

_OPENING: Final = re.compile(r".*\.open(ed)?|jira:issue_created|(issue|workitem)\.created")

log = structlog.get_logger(__name__)


async def rows_before(
    turn: Turn, state: LogState, text: str, threads: Sequence[ReadThread]
) -> list[Row]:
    """Return what to log before `text`, which presents the turn's events."""
    if not any(event.type == types.EXTERNAL_NOTIFICATION for event in turn.events):
        return []
    description = next((one.description for one in turn.events[::-1] if one.description), "")
    thread = Thread()
    missing = ""
    is_first = not state.earlier and not state.event_ids
    # A follower gets later comments by themselves, but not a chat's posts of bots, or lost ones.
    if is_first or turn.events[-1].source in CHATS:
        try:
            thread = await _read(turn, threads)
            missing = _not_sent(turn, description)
        except (ThreadUnreadable, TimeoutError) as error:
            why = str(error) or f"no answer within {READ_S:g} s"
            log.warning("thread_not_read", seat=turn.seat.handle, reason=why)
            missing = f"Earlier messages of this conversation could not be read. {_IF_NEEDED}"
    parts = []
    if (description := description or thread.description) and not _has(state, text, description):
        parts.append(f"{ABOUT}\n\n{description}")
    marks = state.notes.get(READ_UP_TO, "").split()
    if posts := _unread(thread.posts, marks):
        parts.append(thread_text(posts))
    rows: list[Row] = [Note(key=EXPOSED, text="yes")] if parts else []
    rows += [Said(message={"role": "user", "content": part}) for part in parts]
    if thread.last:
        rows.append(Note(key=READ_UP_TO, text=" ".join([*marks, thread.last][-KEPT_MARKS:])))
    return [*rows, Said(message=hint(missing))] if missing else rows


def _unread(posts: Sequence[Post], marks: Sequence[str]) -> Sequence[Post]:
    """The posts after the last marked one. From there on, the log has the seat's own."""
    marked = [index for index, post in enumerate(posts) if post.id in marks]
    if marked:
        posts = [post for post in posts[marked[-1] + 1 :] if not post.is_own]
    return [post for post in posts if post.text]


def rows_after(turn: Turn, state: LogState) -> list[Row]:
    """Say so if later messages have overtaken all of the turn's events."""
    ids = {event.id for event in turn.events}
    has_failed = False
    for earlier in state.earlier:
        if earlier.answer is None:
            has_failed = has_failed or ids.issubset(earlier.event_ids)
        elif has_failed:
            return [Said(message=hint(LATE))]
    return []


def thread_text(posts: Sequence[Post]) -> str:
    """The first post, which usually says what a thread is about, and the latest ones that fit."""
    first, *rest = map(_post_text, posts)
    room = MAX_THREAD_CHARS - len(first)
    latest: list[str] = []
    while rest and len(rest[-1]) <= room:
        room -= len(rest[-1])
        latest.insert(0, rest.pop())
    gap = [f"({len(rest)} more are left out here.)"] if rest else []
    return "\n\n".join(
        ["Earlier messages of this conversation, oldest first:", first, *gap, *latest]
    )


def _post_text(post: Post) -> str:
    """Indented, so that no text can pose as another person's post."""
    when = "" if post.at is None else f", {post.at:%Y-%m-%d %H:%M} UTC"
    lines = shortened(post.text, MAX_POST_CHARS).splitlines()
    return "\n  ".join([f"- {post.by or 'unknown'}{when}:", *lines])


async def _read(turn: Turn, threads: Sequence[ReadThread]) -> Thread:
    async with asyncio.timeout(READ_S):
        for read in threads:
            if (thread := await read(turn)) is not None:
                return thread
    return Thread()


def _not_sent(turn: Turn, description: str) -> str:
    """What the webhooks of an issue or a page lack. The node reads no comments there, because an
    internal one could end up in a public answer."""
    first = turn.events[0]
    has_text = turn.work_item is not None or first.source == "confluence"
    if not has_text or is_native(first.source) or _OPENING.fullmatch(first.event_type):
        return ""
    return NO_COMMENTS if description else NO_DESCRIPTION


def _has(state: LogState, text: str, description: str) -> bool:
    """Whether the last description that the model reads is this one. Digests indent their texts."""
    wanted = " ".join(description.split())
    logged = (str(one["content"]) for one in reversed(state.messages) if one["role"] == "user")
    for message in (text, *logged):
        if message.startswith(ABOUT):
            return message == f"{ABOUT}\n\n{description}"
        if wanted in " ".join(message.split()):
            return True
    return False
