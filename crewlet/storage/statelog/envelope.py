"""The envelope of a record on a state log. Every later version must be able to read it."""

from typing import Final

import msgspec
from msgspec import Raw, Struct

from crewlet.storage.statelog.operation_id import time_of
from crewlet.storage.statelog.position import NEVER, Offset
from crewlet.storage.statelog.scope import is_path

SEAT: Final = "seat"
OPERATOR: Final = "operator"
SYSTEM: Final = "system"


class Author(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The writer of a record. `role` is SEAT, OPERATOR or SYSTEM.

    - `seat` is the handle that the author acts as, if any: an agent's own, or an operator's human
      seat.
    - `turn` is the id of the turn in which an agent wrote it.
    - `outsider` is true if an outsider woke that turn.
    - `limited` is true if that turn had only some of its seat's tools, as before a plan's yes.
    - `assistant` is true if an operator's assistant wrote it over MCP, so that these are not a
      person's words.
    - `guest` is true for an operator who has no seat and is no admin, in a company with `iam:
      true`.
    - `copied` is true if a person has written this on a forge, and the node has copied it.
    - `machine` is true for an API token that belongs to no person, in a company with `iam: true`.
    - `filed_in_a_row` counts the items that agents have filed for one another, up to the item of
      this turn.
    """

    name: str
    role: str
    seat: str = ""
    turn: str = ""
    outsider: bool = False
    limited: bool = False
    assistant: bool = False
    guest: bool = False
    copied: bool = False
    machine: bool = False
    filed_in_a_row: int = 0


class Envelope(Struct, frozen=True, kw_only=True):
    """One record: the domain's `body`, and what every node needs to decide whether to apply it.

    - `v` is the lowest record version of the domain that reads all of `body`.
    - `scope` has the paths of the data, such as `ENG/ID`, that the record may change. It is never
      empty.
    - `op` is the operation id.
    - `bases` has, for each path that the writer's decision rests on, the last offset that it saw.
    - `gen` is the generation of the log that the writer was in, and `node` is the writer's node.
    - `seen` is the offset up to which the writer had applied the log when it decided.
    - `request` is a digest of the command and its arguments, to tell a repeat from a reused id.
    """

    v: int
    kind: str
    subject: str
    scope: tuple[str, ...]
    op: str
    bases: dict[str, Offset]
    gen: int
    node: str
    by: Author
    body: Raw
    seen: Offset = NEVER
    request: str = ""


class _Head(Struct):
    v: int
    op: str


_DECODER: Final = msgspec.json.Decoder(Envelope)


def encode(record: Envelope) -> bytes:
    return msgspec.json.encode(record)


def decode(data: bytes) -> Envelope | None:
    """Read a record. Return None if the envelope, and so its scope, cannot be read."""
    try:
        record = _DECODER.decode(data)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return None
    return record if record.scope and all(map(is_path, record.scope)) else None


def is_stray(data: bytes) -> bool:
    """Whether a message is no record of any version: those all have `v` and an operation id."""
    try:
        return time_of(msgspec.json.decode(data, type=_Head).op) is None
    except msgspec.DecodeError, UnicodeError:
        return True
    except RecursionError:  # it depends on this node's stack, so it decides nothing
        return False
