"""Decides where log events go and how they look. Local variables and known secrets never appear.

crewlet's modules log through structlog. `configure` sets up a process that crewlet owns. In an
embedding program, `use_standard_logging` sends the events to the `logging` logger `crewlet`.
"""

import json
import logging
import re
import sys
import traceback
from datetime import datetime
from types import FrameType
from typing import Any, Final

import msgspec
import structlog
from structlog.typing import EventDict

from crewlet.common.redaction import known_secrets, redacted

NAME: Final = "crewlet"

_BARE: Final = re.compile(r"[\w.:/@#+-]+")
"""A value that is printed without quotes."""
_LEVELS: Final = {**logging.getLevelNamesMapping(), "EXCEPTION": logging.ERROR}
_printed: Final[list[str]] = []
"""The warnings that `print_warning` has shown, and whose log events are still to be dropped."""


def print_warning(text: str) -> None:
    """Print a warning.

    On a terminal, the next log event whose `problem` is the end of this text is dropped, so that
    the user does not read it twice.
    """
    print(f"crewlet: {text}", file=sys.stderr)
    _printed.append(text)


def configure(*, debug: bool = False, quiet: bool = False) -> None:
    """Log warnings and errors to standard error: as text on a terminal, otherwise as JSON lines.

    `quiet` is for a command that reports those itself."""
    level = logging.CRITICAL if quiet else logging.WARNING
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            _cleaned,
            _for_terminal if sys.stderr.isatty() else structlog.processors.JSONRenderer(),
        ],
        wrapper_class=structlog.make_filtering_bound_logger(logging.DEBUG if debug else level),
        logger_factory=structlog.PrintLoggerFactory(file=sys.stderr),
        cache_logger_on_first_use=True,
    )
    # Not a root handler, which would turn a handler's own `logging.basicConfig` into a no-op.
    logging.lastResort = _LibraryRecords(logging.WARNING)


def use_standard_logging() -> None:
    """Send crewlet's events to `logging`, unless the program configures structlog. Idempotent.

    The processor is inserted in place, so structlog still counts as unconfigured and the program's
    own structlog events are unaffected.
    """
    processors = structlog.get_config()["processors"]
    if _cleaned not in processors and _to_standard_logging not in processors:
        processors.insert(0, _to_standard_logging)


def traceback_of(error: BaseException) -> str:
    """Format an exception without local variables, from the first frame outside crewlet."""
    frames = error.__traceback__
    while frames and frames.tb_next and _is_own(_module_of(frames.tb_frame)):
        frames = frames.tb_next
    text = "".join(traceback.format_exception(type(error), error, frames)).rstrip()
    return redacted(text, known_secrets(with_doubtful=True))


class _LibraryRecords(logging.Handler):
    """Gives the warnings of libraries such as asyncio the format of crewlet's own."""

    def emit(self, record: logging.LogRecord) -> None:
        try:
            level = min(record.levelno // 10 * 10, logging.CRITICAL)
            fields = {"logger": record.name, "exc_info": record.exc_info}
            structlog.get_logger().log(level, record.getMessage(), **fields)
        except Exception:
            self.handleError(record)


def _to_standard_logging(logger: object, method: str, event: EventDict) -> EventDict:
    """A structlog processor that hands crewlet's own events to `logging`, and drops them here.

    The caller's module tells whose event it is. Events of the embedding program pass unchanged. If
    that program has configured structlog, crewlet's events stay there, but without secrets.
    """
    frame = sys._getframe(1)
    while frame.f_back and _module_of(frame).startswith("structlog."):
        frame = frame.f_back
    module = _module_of(frame)
    if not _is_own(module):
        return event
    if structlog.is_configured():
        return _without_secrets(logger, method, event)
    target = logging.getLogger(f"{NAME}.{module.removeprefix(f'{NAME}.')}")
    level = _LEVELS.get(method.upper(), logging.INFO)
    if target.isEnabledFor(level):
        fields = _cleaned(logger, method, event)
        where = frame.f_code.co_filename, frame.f_lineno
        extra = {NAME: fields}
        record = target.makeRecord(target.name, level, *where, _line(fields), (), None, extra=extra)
        # Text instead of exc_info, from which error trackers would read local variables.
        if exception := fields.get("exception"):
            # A lone surrogate would make a handler that writes UTF-8 drop the record.
            record.exc_text = exception.encode("utf-8", "backslashreplace").decode()
        target.handle(record)
    raise structlog.DropEvent


def _module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__", ""))


def _is_own(module: str) -> bool:
    return module.startswith(("crewlet.", "actors."))


def _cleaned(logger: object, method: str, event: EventDict) -> EventDict:
    """Reduce the event to JSON values without secrets, with its exception as text."""
    plain = {key: value if key == "exc_info" else _builtin(value) for key, value in event.items()}
    return _without_secrets(logger, method, plain)


def _without_secrets(logger: object, method: str, event: EventDict) -> EventDict:
    event = structlog.processors.format_exc_info(logger, method, event)
    secrets = known_secrets(with_doubtful=True)
    return {key: _without(secrets, value) for key, value in event.items()}


def _builtin(value: object) -> Any:
    try:
        return msgspec.to_builtins(value, str_keys=True, enc_hook=str)
    except TypeError, ValueError, RecursionError:
        return str(value)


def _without(secrets: list[str], value: Any) -> Any:
    """Return the value with these secrets redacted in all its strings, at any depth."""
    match value:
        case str():
            return redacted(value, secrets)
        case dict():
            return {key: _without(secrets, each) for key, each in value.items()}
        case list():
            return [_without(secrets, each) for each in value]
        case tuple():
            return tuple(_without(secrets, each) for each in value)
    return value


def _for_terminal(logger: object, method: str, event: EventDict) -> str:
    """One line per event. A traceback follows indented, so that it cannot forge a line."""
    problem = str(event.get("problem", ""))
    if printed := next((text for text in _printed if problem and text.endswith(problem)), None):
        _printed.remove(printed)
        raise structlog.DropEvent
    at = datetime.fromisoformat(event.pop("timestamp")).astimezone()
    level = event.pop("level")
    below = (f"    {_escaped(line)}" for line in str(event.get("exception", "")).splitlines())
    return "\n".join((f"{at:%H:%M:%S}  {level}  {_line(event)}", *below))


def _line(event: EventDict) -> str:
    """Format an event as `name key=value ...`, without its exception."""
    pairs = (
        f"{key}={_word(value)}" for key, value in event.items() if key not in ("event", "exception")
    )
    return _escaped(" ".join((str(event.get("event", "")), *pairs)))


def _word(value: object) -> str:
    if isinstance(value, str) and _BARE.fullmatch(value):
        return value
    return json.dumps(value, ensure_ascii=False)


def _escaped(text: str) -> str:
    return "".join(c if c.isprintable() or c == "\t" else ascii(c)[1:-1] for c in text)
