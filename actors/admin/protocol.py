"""The admin socket's protocol: JSON lines for requests and replies, and the Verb type."""

from collections.abc import AsyncGenerator, Callable
from dataclasses import dataclass
from typing import Any, Final

import msgspec
from msgspec import UNSET, Raw, Struct, UnsetType, field

from actors.protocol_version import PROTOCOL

MAX_REQUEST_BYTES: Final = 9 * 1024 * 1024
"""An event is at most 8 MiB (tests/contract.md 49); the rest is the JSON around it."""

MAX_FRAME_BYTES: Final = 64 * 1024 * 1024
"""The longest reply line that a client accepts. An escaped dead letter of 8 MiB fits."""

LEAVE: Final = ""
"""In the place of a verb: the client no longer waits for the call with this number."""

_encoder: Final = msgspec.json.Encoder()


class Request(Struct, frozen=True, forbid_unknown_fields=True):
    """A line that a client sends. `args` stays undecoded until the verb is known.

    Without a `number` it is the only one of its connection. Numbered requests share a connection,
    and each line of a reply begins with its request's number and a space."""

    verb: str
    protocol: int = 0
    args: Raw = field(default_factory=lambda: Raw(b"{}"))
    number: int = 0


class End(Struct, frozen=True):
    """The last line of a successful reply. `reason` is one of these:

    - `stopping`: the node stopped during a verb that never ends by itself (`Verb.follows`).
    - `idle`: the node closes a connection without calls, to make room for another.
    - Empty: the verb has ended.
    """

    code: int = 0
    reason: str = ""


class Failure(Struct, frozen=True):
    """The last line of a failed reply.

    - `code` is a stable word, such as `bad_args`.
    - `message` is a sentence for people.
    - `exit` is the command's exit code: 1 failed, 2 usage, 3 refused, 4 partial.
    - `details` are further facts for programs.
    """

    code: str
    message: str
    exit: int = 1
    details: dict[str, Any] | UnsetType = UNSET


class Frame(Struct, frozen=True):
    """One line of a reply. Exactly one of the three fields is set."""

    row: Raw | UnsetType = UNSET
    end: End | UnsetType = UNSET
    error: Failure | UnsetType = UNSET


_request: Final = msgspec.json.Decoder(Request)


_frame: Final = msgspec.json.Decoder(Frame)


def encode_request(verb: str, args: object, number: int = 0) -> bytes:
    """Encode a request line. Raises ValueError if it exceeds MAX_REQUEST_BYTES."""
    request = {"protocol": PROTOCOL, "verb": verb, "args": args}
    line = _encoder.encode(request | {"number": number} if number else request) + b"\n"
    if len(line) > MAX_REQUEST_BYTES:
        raise ValueError(f"the request has {len(line)} bytes, a node takes {MAX_REQUEST_BYTES}")
    return line


def decode_request(line: bytes) -> Request:
    """Decode a request line. Raises ValueError if it is malformed."""
    try:
        request = _request.decode(line)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise ValueError(f"not a request: {error}") from None
    return request


def row_line(row: object) -> bytes:
    """Encode a row. Raises TypeError if it cannot be represented in JSON."""
    return b'{"row":' + _encoder.encode(row) + b"}\n"


def end_line(end: End) -> bytes:
    return _encoder.encode({"end": end}) + b"\n"


def error_line(failure: Failure) -> bytes:
    return _encoder.encode({"error": failure}) + b"\n"


def is_last(line: bytes) -> bool:
    """Whether this is an `end_line` or an `error_line`."""
    return line.startswith((b'{"end":', b'{"error":'))


def decode_frame(line: bytes) -> Frame:
    """Decode a reply line. Raises ValueError if it is malformed."""
    try:
        return _frame.decode(line)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise ValueError(f"not an answer of a node: {error}") from None


class Refused(Exception):
    """Raised by a verb to refuse a request. The client receives the message."""

    def __init__(
        self, code: str, message: str, exit: int = 3, details: dict[str, Any] | UnsetType = UNSET
    ) -> None:
        super().__init__(message)
        self.failure = Failure(code=code, message=message, exit=exit, details=details)


class Stopped(Refused):
    """Raised by a following verb whose rows come from another node, if that node stops.

    On a socket, the reply then ends as if this node had stopped."""

    CODE: Final = "stopping"

    def __init__(self) -> None:
        super().__init__(self.CODE, "the node stopped before this was done", exit=1)


class Caller(Struct, frozen=True):
    """The user who calls a verb.

    - `uid` and `user` are as the kernel reports them.
    - `via` names the node whose socket received the call, if that node forwarded it.
    - `pid` is the calling process on the machine of that socket, or 0 if the kernel does not report
      it.
    - `is_person` means that a login has established that `user` is a person of the application,
      whose own rights apply.
    - `connection` is the same for the calls that share a connection, and 0 for any other call.

    The application fills the other fields:

    - `person` is a person's login.
    - `seat` is the seat that the call acts as.
    - `role` and `transport` are set for a call that did not come through a socket.
    - `token` is the name of such a call's API token, and `epoch` is the epoch in which it was
      issued.
    """

    uid: int
    user: str
    via: str = ""
    pid: int = 0
    is_person: bool = False
    person: str = ""
    seat: str = ""
    role: str = ""
    transport: str = ""
    token: str = ""
    epoch: int = 0
    connection: int = 0


@dataclass(frozen=True)
class Verb[A: Struct]:
    """An admin command. `run` receives the decoded arguments and the caller, and yields rows that
    msgspec can encode.

    If the client disconnects, `run` gets GeneratorExit or CancelledError. `follows` marks a verb
    that may never end by itself. When the node stops, such a verb is ended cleanly at once, while
    other verbs get a moment to finish.
    """

    args: type[A]
    run: Callable[[A, Caller], AsyncGenerator[object]]
    follows: bool = False

    def start(self, args: Raw, caller: Caller) -> AsyncGenerator[object]:
        """Start the verb and return its rows. Raises Refused if the arguments are invalid."""
        try:
            decoded = msgspec.json.decode(args, type=self.args)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            raise Refused("bad_args", f"the arguments do not fit: {error}", exit=2) from None
        return self.run(decoded, caller)


AnyVerb = Verb[Any]
