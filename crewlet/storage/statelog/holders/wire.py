"""The requests that a node sends to a holder of a state log, and the replies. No I/O.

A holder refuses a request with a field that it does not know, because the field may be a condition.
A requester ignores unknown fields in a reply. So a new field of a request needs a default, which is
not sent: an older holder then refuses only the requests that use the field.
"""

from typing import Any, Final

import msgspec
from msgspec import Raw, Struct

from crewlet import topics
from crewlet.storage.statelog.answers import Freshness, Written
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import BadParams, LogRefusal

MAX_BYTES: Final = 8 * 2**20 - 128 * 2**10
"""The largest request or reply. Every supported broker carries this much."""


def subject_of(node: str) -> str:
    return topics.question(f"state.{node}")


class _Request(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """`domain` names the state log, and `name` one of its questions or commands."""

    domain: str
    name: str
    args: Raw


class ReadRequest(_Request, frozen=True, kw_only=True, tag="read"):
    """`freshness` has the read's level, and as `min_position` the oldest state that may answer."""

    freshness: Freshness


class WriteRequest(_Request, frozen=True, kw_only=True, tag="write"):
    """A command to run for the `Author` in `by`.

    The holder first waits until it has applied the position `floor`, which is not the trim floor.
    It refuses a request that reaches it after `expires`, a Unix time.
    """

    by: Raw
    op_id: str
    expires: float
    floor: Position | None = None


type Request = ReadRequest | WriteRequest


class Answered(Struct, frozen=True, tag="answered"):
    """An `Answer`, which the requester decodes with the question's type."""

    answer: Raw


class Wrote(Struct, frozen=True, tag="wrote"):
    written: Written


class Refused(Struct, frozen=True, tag="refused"):
    code: str
    detail: str = ""
    retry_after_s: float | None = None


class RuleRejected(Struct, frozen=True, tag="rejected"):
    reason: str
    message: str
    details: dict[str, Any]

    def error(self) -> Rejected:
        rejected = Rejected(self.reason, self.message)
        rejected.details = self.details
        return rejected


class Invalid(Struct, frozen=True, tag="invalid"):
    """Every holder would raise this BadParams."""

    message: str


class NotRun(Struct, frozen=True, tag="not_run"):
    """The request was not run. `unsupported`: the holder's version does not understand it.

    `now` is set if the request had expired: it is the Unix time on the holder's clock."""

    message: str
    unsupported: bool = False
    now: float | None = None


class Failed(Struct, frozen=True, tag="failed"):
    """The holder gave no usable reply. A write may or may not have taken effect."""

    message: str


type Reply = Answered | Wrote | Refused | RuleRejected | Invalid | NotRun | Failed

_REQUESTS: Final[msgspec.json.Decoder[Request]] = msgspec.json.Decoder(Request)
_REPLIES: Final[msgspec.json.Decoder[Reply]] = msgspec.json.Decoder(Reply)

UNREADABLE: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)


def as_raw(value: object) -> Raw:
    return Raw(msgspec.json.encode(value))


def read_request(data: bytes) -> Request:
    """Raises one of UNREADABLE."""
    return _REQUESTS.decode(data)


def read_strictly[S: Struct](data: Raw, kind: type[S]) -> S:
    """Decode a struct and refuse unknown fields, also if its type would ignore them."""
    unknown = set(msgspec.json.decode(data, type=dict[str, Raw]))
    unknown.difference_update(kind.__struct_encode_fields__)
    if unknown:
        raise msgspec.ValidationError(f"{kind.__name__} has no field `{min(unknown)}`")
    return msgspec.json.decode(data, type=kind)


def read_reply(data: bytes) -> Reply:
    try:
        return _REPLIES.decode(data)
    except UNREADABLE:
        return Failed("its reply is unreadable")


def reply_of(error: LogRefusal | Rejected | BadParams) -> Reply:
    if isinstance(error, LogRefusal):
        return Refused(error.code, error.detail, error.retry_after_s)
    if isinstance(error, Rejected):
        return RuleRejected(error.reason, str(error), error.details)
    return Invalid(str(error))
