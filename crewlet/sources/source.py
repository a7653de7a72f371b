"""`Source`: the base class of all vendors, with the defaults that most of them use."""

from collections.abc import Mapping, Sequence
from typing import Any

from crewlet.errors import CrewletError
from crewlet.sources.body import decode
from crewlet.sources.notification import Parsed, Reply


class Unverified(CrewletError):
    """The signature or token of a delivery is missing or wrong. The node answers 401."""

    code = "signature"
    blame = "caller"

    def __init__(self) -> None:
        super().__init__("the signature is missing or does not match")


class Source:
    """Verifies and parses the webhooks of one vendor. A subclass defines `verify` and `parse`.

    No method blocks or reads a clock. Only `authenticate` and `decode` raise.
    """

    name: str
    """The vendor's name in URLs and routes."""

    contact: str
    """The field of a seat's contact that holds its user name at this vendor."""

    kept: tuple[str, ...] = ()
    """The lower-case headers that are stored with a delivery, beside the content type. Never
    list a signature or token: stored headers are shown to operators."""

    def verify(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
        """Return whether the signature or token matches the secret."""
        raise NotImplementedError

    def parse(self, headers: Mapping[str, str], payload: object) -> list[Parsed]:
        """Turn a decoded body into at least one notification or skip."""
        raise NotImplementedError

    def accounts(self, name: str) -> Sequence[tuple[str, str]]:
        """Return the (contact field, value) pairs that a user name may stand for, best first."""
        return ((self.contact, name),)

    def decode(self, headers: Mapping[str, str], body: bytes) -> Any:
        """Decode the body: JSON, or a form with JSON in `payload`. Raises Unreadable."""
        return decode(headers, body)

    def authenticate(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> Any:
        """Verify the delivery, then return its decoded body. Raises Unverified or Unreadable."""
        if not self.verify(headers, body, secret):
            raise Unverified
        return self.decode(headers, body)

    def delivery_key(self, headers: Mapping[str, str]) -> str:
        """Return the vendor's delivery id from the headers, or ''."""
        return ""

    def payload_key(self, headers: Mapping[str, str], payload: object) -> str:
        """Return the vendor's delivery id, or ''. Override this if the id is in the body."""
        return self.delivery_key(headers)

    def reply(self, payload: object) -> Reply | None:
        """Return the response that the vendor expects, or None for the usual 202."""
        return None

    def published(self, body: bytes) -> bytes:
        """Return the body to store. Override this to mask a token in the body."""
        return body
