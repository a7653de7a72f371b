"""Describes an event without a text, such as a deployment or an alert, by its payload's values.

The description goes into one line of metadata, which the agent reads beside the body. No event is
known by name here, so a kind that a vendor adds later is described too.
"""

import re
from collections import deque
from collections.abc import Collection, Iterable, Iterator
from itertools import islice
from typing import Any, Final

from msgspec.structs import replace

from crewlet.sources import fields
from crewlet.sources.compose import bounded
from crewlet.sources.fields import MAX_ITEMS, Payload
from crewlet.sources.jira_fields import SIDE_FIELDS
from crewlet.sources.notification import Notification

MAX_CHARS: Final = 6000
MAX_VALUE_CHARS: Final = 1000
MAX_OBJECTS: Final = 100

_MAX_KEY_CHARS: Final = 100
_BOOKKEEPING: Final = re.compile(
    r"(?:node_id|avatar\w*|created_at|updated_at|\b_links|commit\.verification"
    r"|\bapp\.(?:permissions|events))$"
)
"""The paths of values that tell an agent nothing. They are dropped without mention."""
_PRIVATE: Final = re.compile(
    r"(?:secret|token|password|credential|authorization|(?:api|access|private)[_-]?key"
    r"|variable|config|email|email_?address)s?$",
    re.IGNORECASE,
)
"""The keys whose values are left out, because the agent's answer may be public."""

_API_ADDRESS: Final = re.compile(
    r"https?://(?:api\.github\.com|[^/\s]+/(?:api/v\d/(?:repos|users|orgs)|rest/(?:api|agile)))/"
)
"""A URL of a vendor's API. Payloads have many, and they are dropped."""
_NAMES: Final = ("login", "username", "full_name", "displayName", "display_name")
_ACCOUNT_KEYS: Final = ("node_id", "avatar_url", "avatarUrls", "accountId")
"""An object with one of these and a name is an account or a repository. The name says enough."""


def with_facts(
    notification: Notification, payload: Payload, known: Collection[str] = ()
) -> Notification:
    """Add the payload's values as side fields, except those below the top-level keys `known`."""
    rest = {key: value for key, value in payload.items() if key not in known}
    return _with_side_fields(notification, _Facts(notification).of(rest))


def with_left_out(notification: Notification, names: Iterable[str]) -> Notification:
    """Add side fields that only name what the notification lacks."""
    return _with_side_fields(notification, _left_out(names))


def _with_side_fields(notification: Notification, text: str) -> Notification:
    parts = filter(None, (text, notification.metadata.get(SIDE_FIELDS)))
    line = " ".join("; ".join(parts).split())
    return (
        replace(notification, metadata={**notification.metadata, SIDE_FIELDS: line})
        if line
        else notification
    )


def _left_out(names: Iterable[str]) -> str:
    text = bounded(", ".join(names), MAX_VALUE_CHARS)
    return text and f"left out: {text}"


class _Facts:
    """Reads one payload. Outer objects come first, so that a limit cuts only the details."""

    def __init__(self, notification: Notification) -> None:
        self._notification = notification
        self._unread: deque[tuple[str, Any]] = deque()
        self._missing: list[str] = []
        self._chars_left = MAX_CHARS

    def of(self, payload: Payload) -> str:
        """Return a text such as `ref: main; alert (state: open, number: 7); left out: token`."""
        parts = [", ".join(self._values("", payload))]
        while self._unread and len(parts) < MAX_OBJECTS:
            path, inner = self._unread.popleft()
            values = ", ".join(self._values(f"{path}.", inner))
            parts.append(values and f"{path} ({values})")
            self._chars_left -= len(parts[-1]) - len(values)
        self._missing += (path for path, _ in self._unread)
        return "; ".join(filter(None, (*parts, _left_out(self._missing))))

    def _values(self, prefix: str, inner: Payload | list[Any]) -> Iterator[str]:
        """Yield the plain values of an object or a list, and queue the nested ones."""
        entries = enumerate(inner, 1) if isinstance(inner, list) else inner.items()
        for name, value in islice(entries, MAX_ITEMS):
            key = str(name)[-_MAX_KEY_CHARS:]
            if isinstance(value, dict) and any(one in value for one in _ACCOUNT_KEYS):
                value = fields.first(fields.text(value, one) for one in _NAMES) or value
            if not self._is_news(prefix, key, value):
                continue
            if _PRIVATE.search(key) or _is_for_staff(value):
                self._missing.append(prefix + key)
            elif isinstance(value, dict | list):
                self._unread.append((prefix + key, value))
            elif len(fact := f"{key}: {_text(value)}") + len(prefix) > self._chars_left:
                self._missing.append(prefix + key)
            else:
                self._chars_left -= len(fact) + len(", ")
                yield fact
        if len(inner) > MAX_ITEMS:
            self._missing.append(f"{len(inner) - MAX_ITEMS} more of {prefix}*")

    def _is_news(self, prefix: str, key: str, value: object) -> bool:
        """Whether the value says something that the notification's body and metadata do not."""
        if value in (None, "", [], {}, self._notification.body) or _BOOKKEEPING.search(
            prefix + key
        ):
            return False
        if not prefix and self._notification.metadata.get(key) == value:
            return False
        return not (isinstance(value, str) and _API_ADDRESS.match(value))


def _is_for_staff(value: object) -> bool:
    """Whether this is GitLab's internal note, or a Jira entry that is restricted to one role.

    It is left out, because the agent's answer may have more readers.
    """
    return bool(fields.flag(value, "internal") or fields.obj(value, "visibility"))


def _text(value: object) -> str:
    return bounded(value, MAX_VALUE_CHARS) if isinstance(value, str) else str(value).lower()
