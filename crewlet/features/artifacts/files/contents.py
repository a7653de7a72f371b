"""Moves the bytes of files to and from the blobs, and tells the log where they are.

The bytes of a file are named by their SHA-256, and split into blobs. An upload stages them by
recording them in the log. If no version of an artifact uses them within 24 hours, they are deleted.
"""

import asyncio
import codecs
import hashlib
import secrets
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from actors.failpoints import reached
from crewlet.broker.blobs import Blobs
from crewlet.broker.logs import LogError, LogMissing
from crewlet.common.redaction import redacted_for_storage
from crewlet.features.artifacts.files import commands, names, questions, rows
from crewlet.features.artifacts.files.arguments import Names
from crewlet.features.artifacts.files.hosting import Hosting
from crewlet.features.artifacts.files.records import Content, Stage
from crewlet.features.artifacts.files.results import Contents
from crewlet.framework.domains.parts import LogAccess
from crewlet.storage.statelog.answers import Written
from crewlet.storage.statelog.domain import Rejected

MAX_INLINE_HASH_BYTES: Final = 256 * 1024
"""More is hashed in a thread, so that turns and leases do not wait for it."""

_WIDE_ENCODINGS: Final = {
    (codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE): "utf-32",
    (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE): "utf-16",
}
"""The byte order marks of UTF-32 and UTF-16. Such a file is searched for secrets too."""


async def digest_of(path: str, data: bytes) -> str:
    """Return the SHA-256. Raises Rejected if the file holds a secret of this node."""
    if await _in_thread_if_large(_has_secret, data):
        why = f"{path} contains a secret of the company, such as a key; remove it"
        raise Rejected("has_secret", why, path=path)
    return await _in_thread_if_large(_sha256, data)


async def lookup(access: LogAccess, digests: Sequence[str]) -> Contents:
    """Return those of these SHA-256s whose contents the log knows."""
    query = Names(names=tuple(digests))
    return (await access.service.read(questions.CONTENTS, query, surface="operator")).value


async def join(access: LogAccess, path: str, parts: Sequence[str]) -> Content:
    """Return the content that consists of these uploads. It shares their blobs."""
    known = (await lookup(access, parts)).known
    if missing := [sha256 for sha256 in parts if sha256 not in known]:
        raise rows.not_uploaded(missing[0])
    names.check_sizes({path: sum(known[sha256].size for sha256 in parts)})
    data = b"".join([await read(access, path, known[sha256]) for sha256 in parts])
    pieces = tuple(id for sha256 in parts for id in known[sha256].pieces)
    return Content(await digest_of(path, data), len(data), pieces)


async def stage(access: LogAccess, wanted: Mapping[str, bytes | Content]) -> Written | None:
    """Store what is not there yet, by SHA-256. A version can then name it for 24 hours.

    Returns None if versions already name all of it."""
    try:
        return await _stage(access, wanted)
    except Rejected as error:
        if error.reason != "upload_expired":
            raise
    return await _stage(access, wanted)  # the collector took a content that was to be reused


async def _stage(access: LogAccess, wanted: Mapping[str, bytes | Content]) -> Written | None:
    """Store the missing contents, and renew the grace period of those that no version names."""
    found = await lookup(access, list(wanted))
    staged: list[Content] = []
    stored: list[str] = []
    async with access.use(Hosting).store(writes=True) as blobs:
        try:
            for sha256, upload in wanted.items():
                known = found.known.get(sha256)
                if known is not None and all([await blobs.has(id) for id in known.pieces]):
                    if sha256 in found.unnamed:
                        staged.append(known)
                elif isinstance(upload, Content):
                    staged.append(upload)
                else:
                    pieces = await _put(access, blobs, upload, stored)
                    staged.append(Content(sha256, len(upload), pieces))
        except LogError:
            # No record will name them, and a full store needs the room now.
            with suppress(LogError):
                for id in stored:
                    await blobs.delete(id)
            raise
    reached("after_artifact_bytes")
    if not staged:
        return None
    return await access.service.write(commands.STAGE, Stage(tuple(staged)), by=access.by)


async def _put(access: LogAccess, blobs: Blobs, data: bytes, stored: list[str]) -> tuple[str, ...]:
    """Store the data in pieces, and return their ids.

    Each id is first added to `stored`, so that the caller can delete the blobs after a failure.
    """
    first = len(stored)
    now_us = int(access.clock.now().timestamp() * 10**6)
    for start in range(0, len(data), blobs.piece_bytes):
        stored.append(names.blob_id(now_us, secrets.token_hex(12)))
        await blobs.put(stored[-1], data[start : start + blobs.piece_bytes])
    return tuple(stored[first:])


async def read(access: LogAccess, path: str, content: Content) -> bytes:
    """Return the bytes, which are checked against their SHA-256."""
    data = b""
    async with access.use(Hosting).store(writes=False) as blobs:
        with suppress(LogMissing):
            data = b"".join([await blobs.get(id) or b"" for id in content.pieces])
    if await _in_thread_if_large(_sha256, data) != content.sha256:
        why = f"the bytes of {path} are missing or damaged; publish it again, or restore a backup"
        raise Rejected("damaged", why)
    return data


def _sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def _has_secret(data: bytes) -> bool:
    wide = (name for boms, name in _WIDE_ENCODINGS.items() if data.startswith(boms))
    try:
        text = data.decode(next(wide, "utf-8"))
    except UnicodeDecodeError:
        text = data.decode("latin-1")
    return redacted_for_storage(text) != text


async def _in_thread_if_large[T](function: Callable[[bytes], T], data: bytes) -> T:
    """Return `function(data)`, computed in a thread if the data is large."""
    if len(data) <= MAX_INLINE_HASH_BYTES:
        return function(data)
    return await asyncio.to_thread(function, data)
