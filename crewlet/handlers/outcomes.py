"""Converts a handler's result to a valid, size-limited outcome, and reads outcome files.

A command states an outcome in a per-turn file, in a folder that only the node's user may enter. Its
stdout may contain a model's text, so it is only ever an answer (docs/adr/0018).
"""

from __future__ import annotations

import math
import os
import shutil
import stat
import tempfile
from pathlib import Path
from typing import Final, TypeAlias, cast, get_args

import msgspec
from msgspec import structs

from crewlet.errors import AskRefused
from crewlet.turn import (
    Abandon,
    Ack,
    Answered,
    Defer,
    Misconfigured,
    Nak,
    Outcome,
    Suspend,
    Unavailable,
)

MAX_REASON: Final = 500
"""Maximum characters of a reason, which goes into events, logs and dead letters."""

MAX_ANSWER_BYTES: Final = 1024 * 1024
"""Maximum bytes of an answer. The event that carries it must fit the event size limit."""

MAX_SHOWN: Final = 200
"""Maximum entries of `Answered.shown`, whose ledger rows are written together with the turn's.

Further messages still get their own turns.
"""

MAX_IDENTITY: Final = 500
"""Maximum characters of a message's identity."""

CUT: Final = " [cut]"
MAX_RUN_ID: Final = 200
"""Maximum characters of a run id, which operators have to type."""

ACCEPTED: Final = "None, text or one of the outcomes of crewlet.turn"
NO_RUN_ID: Final = f"the handler's Suspend needs a run_id: 1 to {MAX_RUN_ID} printable characters"
_Stated: TypeAlias = Ack | Answered | Nak | Defer | Abandon | Suspend | Unavailable | Misconfigured

_ONE_OF: Final = "one JSON object, `type` one of " + ", ".join(
    sorted(str(each.__struct_config__.tag) for each in get_args(_Stated))
)

VARIABLE: Final = "CREWLET_OUTCOME"
"""The environment variable that holds the path of the outcome file."""

MAX_BYTES: Final = 2 * MAX_ANSWER_BYTES
"""Maximum size of an outcome file: an answer, the `shown` list and the JSON around them."""


class TimedOut(Nak, frozen=True, tag="timed_out"):
    """The turn exceeded its time limit. The node creates this outcome; handlers do not."""


def outcome_of(value: object) -> Outcome:
    """Convert a callable's return value to an outcome. An invalid value becomes a Nak."""
    match value:
        case None:
            return Ack()
        case str():
            return answered(value)
        case Ack(answer=None):
            return value
        case Ack(answer=str() as answer):
            return answered(answer)
        case Answered():
            return _checked_answered(value)
        case TimedOut():
            return value
        case Nak(reason=str() as reason):
            return nak(reason)
        case Abandon(reason=str() as reason):
            return Abandon(reason=reason_of(reason))
        case Defer(reason=str() as reason):
            return _with_retry_after(Defer, reason, value.retry_after_s)
        case Unavailable(reason=str() as reason):
            return _with_retry_after(Unavailable, reason, value.retry_after_s)
        case Misconfigured(reason=str() as reason, fix=str() as fix):
            return Misconfigured(reason_of(reason), reason_of(fix))
        case Suspend(run_id=str() as run_id) if is_run_id(run_id):
            return value
        case Suspend():
            return nak(NO_RUN_ID)
        case Ack() | Nak() | Defer() | Unavailable() | Abandon() | Misconfigured():
            return nak(f"the handler's {type(value).__name__} does not hold text")
        case _:
            return nak(f"the handler returned {type(value).__name__}, not {ACCEPTED}")


def answered(text: str) -> Ack:
    """An Ack with at most MAX_ANSWER_BYTES of `text`."""
    data = text.encode("utf-8", "replace")
    if len(data) > MAX_ANSWER_BYTES:
        data = data[: MAX_ANSWER_BYTES - len(CUT)] + CUT.encode()
    return Ack(answer=data.decode("utf-8", "ignore"))


def is_run_id(text: str) -> bool:
    """Whether the text is a run id: one printable line without surrounding spaces."""
    return 0 < len(text) <= MAX_RUN_ID and text.isprintable() and text == text.strip()


def _checked_answered(value: Answered) -> Outcome:
    """Validate and limit an Answered. A str as `shown` is refused, although it is iterable."""
    shown, text = cast(object, value.shown), cast(object, value.answer)
    if not isinstance(shown, tuple | list) or not all(isinstance(one, str) for one in shown):
        return nak("the handler's Answered needs a list of message identities as `shown`")
    if text is not None and not isinstance(text, str):
        return nak("the handler's Answered does not hold text")
    answer = None if text is None else answered(text).answer
    kept = (reason_of(one) for one in shown if 0 < len(one) <= MAX_IDENTITY)
    return Answered(answer=answer, shown=tuple(dict.fromkeys(kept))[:MAX_SHOWN])


def nak(reason: str) -> Nak:
    return Nak(reason=reason_of(reason))


def timed_out(timeout_s: float) -> TimedOut:
    """Return the outcome of a turn that exceeded `timeout_s` seconds."""
    return TimedOut(reason=f"timeout after {timeout_s:g} s")


def raised(error: BaseException) -> Nak:
    """Return a Nak with the exception as `TypeName: text`."""
    try:
        text = str(error)
    except Exception:
        text = ""
    name = type(error).__name__
    return nak(f"{name}: {text}" if text else name)


def ended_with(error: BaseException) -> Outcome:
    """Return the outcome of a handler that raised `error`.

    AskRefused becomes an Ack with the reason, because all 24 retries would be refused too.
    """
    return answered(str(error)) if isinstance(error, AskRefused) else raised(error)


def reason_of(text: str) -> str:
    """Truncate to MAX_REASON characters and replace surrogates, which cannot be encoded."""
    text = text.encode("utf-8", "replace").decode("utf-8")
    return text if len(text) <= MAX_REASON else text[: MAX_REASON - len(CUT)] + CUT


def said(text: str) -> Ack:
    """Return a command's output as an Ack. The text is never parsed."""
    return answered(text) if text else Ack()


def written(data: bytes, printed: str) -> Outcome:
    """Parse the content of an outcome file. Invalid content becomes a Nak.

    The content is one JSON object whose `type` names an outcome, such as `{"type": "unavailable",
    "reason": "no quota", "retry_after_s": 60}`. An ack or answered without an answer gets
    `printed`.
    """
    try:
        outcome = msgspec.json.decode(data, type=_Stated)
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        return nak(f"the outcome that the command wrote does not fit: {error} ({_ONE_OF})")
    if isinstance(outcome, Ack | Answered) and outcome.answer is None:
        outcome = structs.replace(outcome, answer=said(printed).answer)
    return outcome_of(outcome)


def _with_retry_after(
    kind: type[Defer] | type[Unavailable], reason: str, retry_after_s: object
) -> Outcome:
    if (
        isinstance(retry_after_s, bool)
        or not isinstance(retry_after_s, int | float)
        or not math.isfinite(retry_after_s)
        or retry_after_s < 0
    ):
        name = kind.__name__
        return nak(f"the handler's {name} has retry_after_s={retry_after_s!r}, not seconds")
    return kind(reason=reason_of(reason), retry_after_s=float(retry_after_s))


class Unreadable(Exception):
    """The outcome file cannot be read. The exception's text gives the reason."""


class OutcomeFile:
    """A private folder and the path in it that a command may write. May raise OSError."""

    def __init__(self) -> None:
        self._folder = Path(tempfile.mkdtemp(prefix="crewlet-turn-"))
        self.path = self._folder / "outcome"

    def read(self) -> bytes | None:
        """Return the file's content, or None if there is no file. Raises Unreadable."""
        try:
            # The command may have created anything here: follow no link and never block on a pipe.
            fd = os.open(self.path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise Unreadable(error.strerror or type(error).__name__) from None
        try:
            if not stat.S_ISREG(os.fstat(fd).st_mode):
                raise Unreadable("it is not a regular file")
            with os.fdopen(fd, "rb", closefd=False) as file:
                data = file.read(MAX_BYTES + 1)
        finally:
            os.close(fd)
        if len(data) > MAX_BYTES:
            raise Unreadable(f"it is longer than {MAX_BYTES} bytes")
        return data

    def close(self) -> None:
        """Delete the folder and everything in it."""
        shutil.rmtree(self._folder, ignore_errors=True)
