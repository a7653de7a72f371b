"""The generic source: JSON from any sender, verified and parsed by a rule in the company file."""

import hashlib
import unicodedata
from base64 import b64decode
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec

from crewlet.sources import fields
from crewlet.sources.body import RULE, header
from crewlet.sources.chat import distinct
from crewlet.sources.compose import bounded
from crewlet.sources.event_facts import with_left_out
from crewlet.sources.generic.json_path import BadPath, parse_path, values
from crewlet.sources.generic.rule import ANYBODY, PATHS, PREFIX, Rule, rule_of
from crewlet.sources.notification import Notification, Parsed, Skip
from crewlet.sources.signatures import is_token, signed
from crewlet.sources.skip_reasons import PARSER_REFUSED
from crewlet.sources.source import Source

UNKNOWN: Final = "unknown"
EVENT: Final = "event"
"""The event type if the rule has no `event` path."""

MAX_JSON_CHARS: Final = 40_000

_MAX_NAME: Final = 200
_KEPT_NAME_CHARS: Final = 120
"""How many characters of a name that is too long are kept before its digest."""


class Generic(Source):
    """A `generic/NAME` source. Each delivery carries its rule in the `:rule` pseudo-header."""

    contact = ANYBODY
    kept = (RULE,)

    def __init__(self, name: str) -> None:
        self.name = name

    def verify(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
        """Return whether the rule's header contains the body's HMAC or the token."""
        rule = rule_of(headers)
        if rule is None or not secret:
            return False
        stated = header(headers, rule.header)
        if not stated.lower().startswith(rule.prefix.lower()):
            return False
        stated = stated[len(rule.prefix) :].strip()
        if rule.verify == "token":
            return is_token(stated, secret)
        stated = _in_hex(stated, rule.algorithm)
        return signed(stated, body, secret, prefix="", algorithm=rule.algorithm)

    def payload_key(self, headers: Mapping[str, str], payload: object) -> str:
        """Return the value at the rule's `delivery` path."""
        rule = rule_of(headers)
        try:
            return _first_name(payload, rule.delivery) if rule else ""
        except BadPath:
            return ""

    def parse(self, headers: Mapping[str, str], payload: object) -> list[Parsed]:
        """Apply the rule. If its `event` or `conversation` path finds nothing, return a skip.

        Other paths that find nothing are listed in the metadata under `missing`.
        """
        rule = rule_of(headers)
        if rule is None:
            return [self._refused("", "the delivery has no parsing rule")]
        try:
            return [self._read(rule, payload)]
        except BadPath as error:  # rules are validated when the file is loaded
            return [self._refused("", f"the rule holds a bad path: {error}")]

    def _read(self, rule: Rule, payload: object) -> Parsed:
        """Build the notification from the values at the rule's paths, or return a skip."""
        event = _event_type(_first_name(payload, rule.event)) if rule.event else EVENT
        if not event:
            return self._refused("", _unusable("event type", payload, rule.event))
        conversation = _first_name(payload, rule.conversation)
        if rule.conversation and not conversation:
            return self._refused(event, _unusable("conversation name", payload, rule.conversation))
        key = f"{self.name}:{conversation}" if conversation else ""
        sender = _first_name(payload, rule.sender) or UNKNOWN
        names = _names(payload, rule.addressed)
        addressed = distinct(names, sender)
        subject = bounded(_text(payload, rule.subject, _MAX_NAME), fields.MAX_TEXT)
        default_body = f"{event} from {self.name.removeprefix(PREFIX)}"
        body = _text(payload, rule.body, MAX_JSON_CHARS)
        notification = Notification(
            source=self.name,
            event_type=event,
            verdict="wake" if addressed else "follow" if key else "nothing",
            partition_key=key,
            conversation_identity=key,
            sender=sender,
            addressed=addressed,
            subject=subject,
            body=body or default_body,
            metadata=_metadata(rule, event, conversation, _missing(rule, payload)),
        )
        return notification if body else with_left_out(notification, _unread(rule, payload))

    def _refused(self, event: str, detail: str) -> Skip:
        return Skip(source=self.name, event_type=event, reason=PARSER_REFUSED, detail=detail)


def _event_type(stated: str) -> str:
    """Turn the sender's name of an event into a type: `Build failed!` gives `Build_failed`.

    Letters and digits of all scripts are kept. A name without any keeps its symbols.
    """
    kept = (
        char if char in "_.:-" or unicodedata.category(char)[0] in "LMN" else " "
        for char in unicodedata.normalize("NFC", stated)
    )
    return "_".join("".join(kept).split()).strip("_") or "_".join(stated.split())


def _in_hex(signature: str, algorithm: str) -> str:
    """Return the signature in lower-case hex. Senders also use upper case, or Base64."""
    padded = signature + "=" * (-len(signature) % 4)
    with suppress(ValueError):
        digest = b64decode(padded, altchars=b"-_", validate=True)
        if len(digest) == hashlib.new(algorithm).digest_size:
            return digest.hex()
    return signature.lower()


def _metadata(rule: Rule, event: str, conversation: str, missing: list[str]) -> dict[str, Any]:
    notes = [f"{key}: nothing stands at {getattr(rule, key)}" for key in missing]
    return fields.stated({"event": event, "conversation": conversation, "missing": notes})


def _missing(rule: Rule, payload: object) -> list[str]:
    """Return the rule's optional keys whose paths find nothing in this payload."""
    optional = ("sender", "subject", "body", "addressed", "delivery")
    return [key for key in optional if (path := getattr(rule, key)) and not values(payload, path)]


def _unread(rule: Rule, payload: object) -> list[str]:
    """Return the payload's top-level keys that no path reads whole."""
    read = {parse_path(path) for key in PATHS if (path := getattr(rule, key))}
    return [key for key in fields.obj(payload) if (key,) not in read]


def _unusable(what: str, payload: object, path: str) -> str:
    """Explain why a path gives no name."""
    if any(isinstance(value, dict) for value in values(payload, path)):
        return f"no {what} at {path}: the value is an object, not a text or a number"
    return f"no {what} at {path}"


def _text(payload: object, path: str, json_chars: int) -> str:
    """Return a line for each value at a path: the whole texts, then objects and lists as JSON."""
    matches = values(payload, path, fields.MAX_ITEMS + 1) if path else []
    if len(matches) > fields.MAX_ITEMS:
        matches[-1] = f"[entries after the {fields.MAX_ITEMS}th are left out]"
    nested = "\n".join(_as_json(one) for one in matches if one and isinstance(one, dict | list))
    return "\n".join(filter(None, (*map(_as_text, matches), bounded(nested, json_chars))))


def _as_json(value: object) -> str:
    try:
        return msgspec.json.format(msgspec.json.encode(value), indent=0).decode()
    except RecursionError:
        return "[a value is left out: nested too deep]"


def _first_name(payload: object, path: str) -> str:
    """Return the first name or number at a path, or ''."""
    return next(iter(_names(payload, path)), "") if path else ""


def _names(payload: object, path: str) -> list[str]:
    """Return the names at a path. A list is flattened into its entries."""
    if not path:
        return []
    matches: list[object] = []
    for value in values(payload, path):
        matches += value[: fields.MAX_ITEMS] if isinstance(value, list) else [value]
    texts = [_as_text(value).strip() for value in matches[: fields.MAX_ITEMS]]
    return [_as_name(text) for text in texts if text]


def _as_name(text: str) -> str:
    """Return a short printable text unchanged, and any other as its start and its digest."""
    if len(text) <= _MAX_NAME and text.isprintable():
        return text
    start = "".join(char if char.isprintable() else " " for char in text[:_KEPT_NAME_CHARS]).strip()
    return f"{start}~{hashlib.sha256(text.encode('utf-8', 'replace')).hexdigest()[:24]}"


def _as_text(value: object) -> str:
    """Return a string, number or boolean as text, and '' for any other value."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float) and value.is_integer() and abs(value) <= 2**53:
        return str(int(value))  # JSON has one kind of number, and some encoders write 77.0
    if isinstance(value, int | float):
        return str(value)
    return value if isinstance(value, str) else ""
