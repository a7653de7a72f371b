"""Verify and parse the webhooks of vendors.

The web server verifies a delivery (else 401), decodes it (else 400) and publishes its bytes. The
router then calls `parse` on them. All functions are pure, and header lookup ignores case.

Each vendor has a folder, and `generic/` serves any other sender of JSON. `source` is their base
class, `notification` their result, and `registry` finds them by name. The other top-level modules
are helpers. Of other packages, it may import only `errors`.
"""

from collections.abc import Mapping
from typing import Any

from crewlet.sources import registry
from crewlet.sources.body import Unreadable
from crewlet.sources.known_events import event_names
from crewlet.sources.notification import Notification, Parsed, Reply, Skip, Verdict
from crewlet.sources.registry import contact_kind, kept_headers, vendors
from crewlet.sources.skip_reasons import NO_PARSER, UNREADABLE_PAYLOAD

__all__ = [
    "Notification",
    "Parsed",
    "Reply",
    "Skip",
    "Unreadable",
    "Verdict",
    "contact_kind",
    "decode",
    "delivery_key",
    "event_names",
    "kept_headers",
    "key_of",
    "parse",
    "published",
    "readable",
    "reply",
    "vendors",
    "verify",
]


def parse(vendor: str, headers: Mapping[str, str], body: bytes) -> list[Parsed]:
    """Parse a delivery into at least one notification or skip. Never raises on bad input."""
    source = registry.find(vendor)
    if source is None:
        return [Skip(source=vendor, reason=NO_PARSER, detail=f"no source is named {vendor!r}")]
    try:
        payload = source.decode(headers, body)
    except Unreadable as error:
        return [Skip(source=vendor, reason=UNREADABLE_PAYLOAD, detail=str(error))]
    return source.parse(headers, payload)


def verify(vendor: str, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
    """Return whether the signature or token matches the secret, compared in constant time."""
    source = registry.find(vendor)
    return source is not None and source.verify(headers, body, secret)


def delivery_key(vendor: str, headers: Mapping[str, str], body: bytes = b"") -> str:
    """Return the vendor's delivery id from the headers or the body, or ''."""
    source = registry.find(vendor)
    if source is None:
        return ""
    if key := source.delivery_key(headers):
        return key
    try:
        return source.payload_key(headers, source.decode(headers, body))
    except Unreadable:
        return ""


def key_of(vendor: str, headers: Mapping[str, str], payload: object) -> str:
    """Return the vendor's delivery id for a body that is already decoded, or ''."""
    source = registry.find(vendor)
    return source.payload_key(headers, payload) if source else ""


def reply(vendor: str, payload: object) -> Reply | None:
    """Return the response that the vendor expects, or None for the usual 202."""
    source = registry.find(vendor)
    return source.reply(payload) if source else None


def published(vendor: str, body: bytes) -> bytes:
    """Return the bytes to publish: the body, with any vendor token masked."""
    source = registry.find(vendor)
    return source.published(body) if source else body


def decode(vendor: str, headers: Mapping[str, str], body: bytes) -> Any:
    """Decode the body. Raises Unreadable with a message for the webhook's administrator."""
    source = registry.find(vendor)
    if source is None:
        raise Unreadable(f"no source is named {vendor!r}; known: {', '.join(vendors())}")
    return source.decode(headers, body)


def readable(vendor: str, headers: Mapping[str, str], body: bytes) -> bool:
    """Return whether the body matches its content type. If not, the node answers 400."""
    try:
        decode(vendor, headers, body)
    except Unreadable:
        return False
    return True
