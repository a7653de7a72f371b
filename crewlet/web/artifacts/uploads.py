"""Reads a multipart form into the arguments of `artifact.publish`."""

import asyncio
from collections.abc import AsyncGenerator
from typing import Any, Final

from starlette.datastructures import UploadFile
from starlette.formparsers import MultiPartException, MultiPartParser
from starlette.requests import ClientDisconnect, Request

from actors.admin import Refused
from crewlet.features.artifacts.files.names import MAX_FILES, MAX_VERSION_BYTES, MIB

UPLOAD_S: Final = 300.0


async def form_args(request: Request) -> dict[str, Any]:
    """Each part with a file name is a file, and that name is its path."""

    async def limited() -> AsyncGenerator[bytes]:
        size = 0
        async for chunk in request.stream():
            if (size := size + len(chunk)) > MAX_VERSION_BYTES + MIB:
                raise Refused("too_large", f"a version has at most {MAX_VERSION_BYTES // MIB} MiB")
            yield chunk

    parser = MultiPartParser(request.headers, limited(), max_files=MAX_FILES, max_fields=16)
    try:
        async with asyncio.timeout(UPLOAD_S):
            form = await parser.parse()
    except TimeoutError, ClientDisconnect:
        raise Refused("timeout", f"the files did not arrive within {UPLOAD_S:.0f} s") from None
    except (MultiPartException, ValueError) as error:
        raise Refused("bad_args", f"the form cannot be read: {error}", exit=2) from None
    try:
        parts = form.multi_items()
        files = [
            {"path": part.filename or "", "base64": await part.read()}
            for _, part in parts
            if isinstance(part, UploadFile)
        ]
        return {name: part for name, part in parts if isinstance(part, str) and part} | {
            "files": files
        }
    finally:
        await form.close()
