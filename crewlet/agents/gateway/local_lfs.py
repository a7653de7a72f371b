"""A Git LFS server for the files of a repository on this machine, which the sandbox hides."""

import asyncio
import hashlib
import os
import re
from collections.abc import AsyncIterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Annotated, BinaryIO, Final, Literal

import msgspec
from msgspec import Meta, Struct

from crewlet.agents.gateway.exchange import CHUNK_BYTES, Exchange, Refusal
from crewlet.agents.gateway.lfs import JSON, MAX_BATCH_BYTES, TRANSFERS

_OID: Final = "[0-9a-f]{64}"


class _Object(Struct):
    oid: Annotated[str, Meta(pattern=rf"\A{_OID}\Z")]
    size: int


class _Batch(Struct):
    operation: Literal["download", "upload"]
    objects: list[_Object]


class LocalFiles:
    """Serves a repository's `lfs` folder. A client can name a file only by its SHA-256."""

    def __init__(self, folder: Path, base: str, *, takes_uploads: bool) -> None:
        self._folder = folder
        self._base = base
        self._takes_uploads = takes_uploads

    async def batch(self, exchange: Exchange) -> None:
        """Answer an LFS batch request with the URL of each transfer that is needed."""
        try:
            asked = msgspec.json.decode(await exchange.whole_body(MAX_BATCH_BYTES), type=_Batch)
        except ValueError, RecursionError:
            raise Refusal(400, "this is not an LFS batch") from None
        objects = await asyncio.to_thread(self._answers, asked)
        await exchange.answer(200, msgspec.json.encode({"objects": objects}), JSON)

    async def transfer(self, exchange: Exchange) -> None:
        """Send or receive one file, at a URL that `batch` has given."""
        oid = exchange.path.removeprefix(TRANSFERS)
        is_valid = re.fullmatch(_OID, oid) is not None
        if is_valid and exchange.method == "PUT" and self._takes_uploads:
            await self._receive(exchange, oid)
        elif is_valid and exchange.method == "GET" and self._path(oid).is_file():
            with self._path(oid).open("rb") as file:
                length = b"%d" % os.fstat(file.fileno()).st_size
                await exchange.stream(200, [(b"content-length", length)], _chunks(file))
        else:
            raise Refusal(404, "the repository has not offered this transfer")

    def _answers(self, asked: _Batch) -> list[dict[str, object]]:
        answers = []
        for one in asked.objects:
            answer: dict[str, object] = {"oid": one.oid, "size": one.size, "authenticated": True}
            is_there = self._path(one.oid).is_file()
            needs_transfer = is_there if asked.operation == "download" else not is_there
            if needs_transfer:
                answer["actions"] = {asked.operation: {"href": self._base + TRANSFERS + one.oid}}
            elif not is_there:
                answer["error"] = {"code": 404, "message": "the repository lacks this file"}
            answers.append(answer)
        return answers

    async def _receive(self, exchange: Exchange, oid: str) -> None:
        self._folder.mkdir(exist_ok=True)
        digest = hashlib.sha256()
        with TemporaryDirectory(dir=self._folder) as scratch:
            part = Path(scratch, oid)
            with await asyncio.to_thread(part.open, "wb") as file:
                async for chunk in exchange.body():
                    digest.update(chunk)
                    await asyncio.to_thread(file.write, chunk)
            if digest.hexdigest() != oid:
                raise Refusal(422, "the file does not have the digest that names it")
            await asyncio.to_thread(self._keep, part)
        await exchange.answer(200, b"")

    def _keep(self, file: Path) -> None:
        """Move an uploaded file into place. The push that follows flushes it to the disk."""
        path = self._path(file.name)
        path.parent.mkdir(parents=True, exist_ok=True)
        file.replace(path)

    def _path(self, oid: str) -> Path:
        return self._folder / "objects" / oid[:2] / oid[2:4] / oid


async def _chunks(file: BinaryIO) -> AsyncIterator[bytes]:
    while chunk := await asyncio.to_thread(file.read, CHUNK_BYTES):
        yield chunk
