"""The file of a copied stream: MessagePack frames, each after its length in four bytes."""

import hashlib
import os
from pathlib import Path
from typing import IO, Any, Final

import msgspec
from msgspec import Struct

from actors.syscalls import flush_to_disk


class Head(Struct, frozen=True, tag="head"):
    """The first frame, with the stream's `config` and `state` as JetStream reports them.

    - `forget` lists the subjects that a restore purges.
    - `consumers` has each durable's configuration, set to start after what it had acknowledged.
    - `by_message` says that the file has no `Chunk`, and that each message is a `Late` frame.
    """

    config: dict[str, Any]
    state: dict[str, Any]
    forget: tuple[str, ...] = ()
    consumers: dict[str, dict[str, Any]] = {}
    by_message: bool = False


class Chunk(Struct, frozen=True, tag="chunk"):
    """A piece of the server's own snapshot."""

    data: bytes


class Late(Struct, frozen=True, tag="late"):
    """A message that was stored while the server made its snapshot."""

    sequence: int
    subject: str
    headers: dict[str, str]
    body: bytes


class Reached(Struct, frozen=True, tag="reached"):
    """The last sequence of the stream of leases when the whole backup ended.

    Streams that were copied later may name lease revisions up to this one. A restore advances the
    stream to it, so that new leases get higher revisions.
    """

    sequence: int


type Frame = Head | Chunk | Late | Reached

_DECODER: Final = msgspec.msgpack.Decoder(Frame)


def append(path: Path, frames: list[Frame]) -> None:
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "ab") as file:
        for frame in frames:
            data = msgspec.msgpack.encode(frame)
            file.write(len(data).to_bytes(4) + data)


def seal(path: Path) -> tuple[int, str]:
    """Write the file to the disk. Return its size and its SHA-256."""
    with path.open("rb") as file:
        flush_to_disk(file.fileno())
        digest = hashlib.file_digest(file, "sha256").hexdigest()
        return file.tell(), digest


def read(file: IO[bytes]) -> Frame | None:
    """The next frame; None at the end."""
    size = int.from_bytes(file.read(4))
    frame: Frame | None = _DECODER.decode(file.read(size)) if size else None
    return frame
