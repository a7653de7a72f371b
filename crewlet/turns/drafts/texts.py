"""Keeps the drafts: the texts that running turns have written so far. They are in memory only.

A write only appends to a list. The text is masked when it is read, so a turn without a reader does
not pay for that, and a slow reader gets larger pieces.
"""

import asyncio
import io
import re
import threading
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from crewlet.common.task_status import Piece
from crewlet.events.ids import new_span
from crewlet.turns.drafts.mask import DraftMask

MAX_DRAFT_CHARS: Final = 1_000_000
"""A draft stops growing at this length. The turn's answer has a limit of its own."""

MAX_PIECE_CHARS: Final = 64_000

_CURSOR: Final = re.compile(r"([0-9a-f]{16})\.([0-9]{1,9})")

type Key = tuple[str, str]
"""A seat's handle, and the id of a turn or of a message that it serves."""


class _Epoch:
    """The masked text of a draft since it was last replaced.

    A reader's cursor is `ID.OFFSET`. If the id is that of an older epoch, the reader starts again.
    """

    def __init__(self) -> None:
        self._id = new_span()
        self._mask = DraftMask()
        self._text = io.StringIO(newline="")
        self._length = 0

    def extend(self, written: str) -> None:
        self._text.seek(self._length)
        self._length += self._text.write(self._mask.feed(written))

    def after(self, cursor: str) -> Piece | None:
        """Return the next piece for a reader at this cursor, or None if there is nothing new."""
        parsed = _CURSOR.fullmatch(cursor)
        is_current_cursor = (
            parsed is not None and parsed[1] == self._id and int(parsed[2]) <= self._length
        )
        start = int(parsed[2]) if parsed and is_current_cursor else 0
        # At the end there is nothing to send, unless the reader must clear an older epoch's text.
        if start == self._length and (is_current_cursor or not cursor):
            return None
        self._text.seek(start)
        text = self._text.read(MAX_PIECE_CHARS)
        return Piece(
            "append" if is_current_cursor else "replace", text, f"{self._id}.{start + len(text)}"
        )


class Draft:
    """The text that one turn has written so far.

    Any thread may `write`. Only the node's event loop may `read`. `on_news` is called on that loop
    after the first write, and again after the first write that follows each read.
    """

    def __init__(self, on_news: Callable[[], None]) -> None:
        self._on_news = on_news
        self._loop = asyncio.get_running_loop()
        self._lock = threading.Lock()
        self._unread: list[str] = []
        self._chars_left = MAX_DRAFT_CHARS
        self._is_replaced = False
        self._must_notify = True  # whether the next write must call `on_news`
        self._epoch: _Epoch | None = None  # None until a read finds text

    def write(self, text: str, *, replace: bool = False) -> None:
        """Append text, or with `replace` start again with it."""
        with self._lock:
            if replace:
                self._unread = []
                self._chars_left = MAX_DRAFT_CHARS
                self._is_replaced = True
            if text := text[: self._chars_left]:
                self._unread.append(text)
                self._chars_left -= len(text)
            must_notify = self._must_notify
            self._must_notify = False
        if not must_notify:
            return
        if asyncio._get_running_loop() is self._loop:
            self._on_news()
        else:
            with suppress(RuntimeError):  # the loop has closed, and the thread goes on
                self._loop.call_soon_threadsafe(self._on_news)

    def read(self, cursor: str) -> Piece | None:
        """Return what a reader with this cursor lacks, if anything."""
        with self._lock:
            unread = self._unread
            is_replaced = self._is_replaced
            self._unread = []
            self._is_replaced = False
            self._must_notify = True
        if is_replaced or (unread and self._epoch is None):
            self._epoch = _Epoch()
        if self._epoch is None:
            return None
        if unread:
            self._epoch.extend("".join(unread))
        return self._epoch.after(cursor)


class Drafts:
    """The drafts of a node's turns, and the readers that wait for them."""

    def __init__(self) -> None:
        self._drafts: dict[Key, Draft] = {}
        self._waiting: dict[Key, list[asyncio.Event]] = {}

    @contextmanager
    def open(self, handle: str, ids: Iterable[str]) -> Iterator[Draft]:
        """Keep one new draft under all these ids during the block."""
        keys = [(handle, id) for id in ids]
        draft = Draft(lambda: self._wake(keys))
        self._drafts.update(dict.fromkeys(keys, draft))
        try:
            yield draft
        finally:
            for key in keys:
                if self._drafts.get(key) is draft:  # two turns may hear replies for one task
                    del self._drafts[key]

    def read(self, key: Key, cursor: str) -> Piece | None:
        draft = self._drafts.get(key)
        return None if draft is None else draft.read(cursor)

    @contextmanager
    def waking(self, keys: Collection[Key], woken: asyncio.Event) -> Iterator[None]:
        """During the block, set `woken` if a `read` of one of the keys may return something new."""
        for key in keys:
            self._waiting.setdefault(key, []).append(woken)
        try:
            yield
        finally:
            for key in keys:
                self._waiting[key].remove(woken)
                if not self._waiting[key]:
                    del self._waiting[key]

    def _wake(self, keys: list[Key]) -> None:
        for key in keys:
            for woken in self._waiting.get(key, ()):
                woken.set()
