"""Embeds with the built-in model, in a child process of low priority."""

import asyncio
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import msgspec

from crewlet.agents.processes.environment import child_environment
from crewlet.features.knowledge.vectors import local_model
from crewlet.features.knowledge.vectors.embedder import NotEmbedded

LOAD_TIMEOUT_S: Final = 600.0
"""The time limit for loading the model, which may include a download of 24 MB."""

EMBED_TIMEOUT_S: Final = 60.0
"""The time limit for embedding one text."""

_INHERITED: Final = ("HF_", "XDG_CACHE_HOME", "PYTHONPATH", "LD_LIBRARY_PATH", "OMP_")
"""The prefixes of the environment variables that the child process gets."""

_ANSWER: Final = msgspec.json.Decoder(list[float] | str)
"""One line from the child process: a vector, or the text of an error."""


class LocalEmbedder:
    """Sends each text to the child process as a JSON line, and reads its vector back.

    The lock is taken for one text at a time, so that a search need not wait for a whole batch.
    """

    model = f"{local_model.REPOSITORY}@{local_model.REVISION[:8]}"

    def __init__(self, folder: str) -> None:
        self._folder = folder
        self._lock = asyncio.Lock()
        self._child: asyncio.subprocess.Process | None = None
        self._closed = False

    async def prepare(self) -> None:
        await self._ask(None)

    async def embed(self, texts: Sequence[str]) -> list[list[float]]:
        return [await self._ask(text) for text in texts]

    async def close(self) -> None:
        self._closed = True
        await self._kill()

    async def _ask(self, text: str | None) -> list[float]:
        """Return the vector of a text. With None, only start the child. Raises NotEmbedded."""
        async with self._lock:
            try:
                child = self._child or await self._start()
                if text is None:
                    return []
                assert child.stdin is not None
                child.stdin.write(msgspec.json.encode(text) + b"\n")
                return await _answer(child, EMBED_TIMEOUT_S)
            except BaseException as error:
                await self._kill()  # its next line would answer the wrong text
                if isinstance(error, OSError | ValueError | RuntimeError):
                    raise NotEmbedded(f"the local model failed: {error!r}") from error
                raise

    async def _start(self) -> asyncio.subprocess.Process:
        if self._closed:
            raise NotEmbedded("the embedder was stopped")
        named = [name for name in os.environ if name.startswith(_INHERITED)]
        self._child = await asyncio.create_subprocess_exec(
            *(sys.executable, "-P", local_model.__file__, self._folder),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,
            env=child_environment("basic", named=named) | {"HF_HUB_DISABLE_TELEMETRY": "1"},
        )
        await _answer(child := self._child, LOAD_TIMEOUT_S)
        return child

    async def _kill(self) -> None:
        child = self._child
        self._child = None
        if child is not None:
            with suppress(ProcessLookupError):
                child.kill()
            await child.wait()


async def _answer(child: asyncio.subprocess.Process, within_s: float) -> list[float]:
    assert child.stdout is not None
    async with asyncio.timeout(within_s):
        line = await child.stdout.readline()
        if not line:
            raise NotEmbedded(f"the local model's process ended with code {await child.wait()}")
    if isinstance(answer := _ANSWER.decode(line), str):
        raise NotEmbedded(f"the local model failed: {answer}")
    return answer
