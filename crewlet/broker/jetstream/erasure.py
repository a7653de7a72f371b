"""Deletes single messages of a stream.

It does not ask the server to overwrite them. For each such message the server writes a new copy of
a block of up to 8 MB and only unlinks the old file, so the bytes would stay on the disk anyway.
"""

import asyncio
from collections.abc import Sequence
from itertools import batched
from typing import Final

from actors.ports import Unavailable
from crewlet.broker.jetstream.wire.api import Api, ApiError

MAX_CONCURRENT_DELETES: Final = 16
"""How many deletions run at once. More could delay the renewal of the node's lease."""


async def erase_messages(api: Api, stream: str, positions: Sequence[int]) -> None:
    for some in batched(positions, MAX_CONCURRENT_DELETES, strict=False):
        await asyncio.gather(*(_erase(api, stream, position) for position in some))


async def _erase(api: Api, stream: str, position: int) -> None:
    try:
        await api.call(f"STREAM.MSG.DELETE.{stream}", {"seq": position, "no_erase": True})
    except ApiError as error:  # its codes do not tell "already deleted" from a failure
        if await api.message(stream, {"seq": position}) is not None:
            raise Unavailable(f"the broker kept message {position} of {stream}: {error}") from error
