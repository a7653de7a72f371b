"""The rule that verifies and parses a generic source. It comes from the company file.

The node that receives a webhook stores the rule, without the secret, among its headers. Any node
therefore parses the delivery with the rule that was in force when it arrived.
"""

from collections.abc import Mapping
from typing import Final, Literal

import msgspec
from msgspec import Struct

from crewlet.sources.body import RULE, header

PREFIX: Final = "generic/"

ANYBODY: Final = "anybody"
"""The contact kind of generic sources: a name may be a handle, a role name or an e-mail address."""

type Verify = Literal["hmac", "token"]
type Algorithm = Literal["sha256", "sha1", "sha512"]

PATHS: Final = ("event", "sender", "subject", "conversation", "body", "addressed", "delivery")
"""The keys of a rule that contain JSON paths."""


class Rule(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How to verify and parse the deliveries of a generic source.

    With `verify="hmac"`, `header` contains `prefix` and the hex HMAC of the body under `algorithm`.
    With `verify="token"`, it contains `prefix` and the secret. The other fields are JSON paths,
    empty if the file has none.
    """

    header: str
    verify: Verify = "hmac"
    prefix: str = ""
    algorithm: Algorithm = "sha256"
    event: str = ""
    sender: str = ""
    subject: str = ""
    conversation: str = ""
    body: str = ""
    addressed: str = ""
    delivery: str = ""


def written(rule: Rule) -> str:
    """Serialise the rule for the `:rule` pseudo-header."""
    return msgspec.json.encode(rule).decode()


def rule_of(headers: Mapping[str, str]) -> Rule | None:
    """Return the rule stored with a delivery, or None."""
    try:
        return msgspec.json.decode(header(headers, RULE), type=Rule)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return None
