"""`/git` for a repository on this machine, which the sandbox can read but not write."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncIterable, AsyncIterator
from contextlib import suppress
from typing import Final

from crewlet.agents.gateway.exchange import CHUNK_BYTES, Exchange, Refusal
from crewlet.agents.gateway.git import GitRoute, MayPush, OnPush
from crewlet.agents.gateway.pushes import Push
from crewlet.agents.gateway.refusals import Refusals
from crewlet.agents.processes.environment import absolute_path, child_environment
from crewlet.agents.workspaces.credentials import git_settings
from crewlet.agents.workspaces.durable import flush_repository, receive_pack

_NAME: Final = "/local"
_GREETING: Final = b"001f# service=git-receive-pack\n0000"


class LocalGitRoute(GitRoute):
    """Takes only pushes. The repository's own hooks run, as for any push."""

    def __init__(
        self,
        url: str,
        base: str,
        may_push: MayPush,
        refusals: Refusals,
        on_push: OnPush | None = None,
    ) -> None:
        super().__init__(f"file://{_NAME}", base, _no_token, may_push, refusals, on_push)
        self._url = url

    @property
    def variables(self) -> dict[str, str]:
        rewrite = (f"url.{self._base}{_NAME}.pushInsteadOf", self._url)
        return git_settings([rewrite, (f"http.{self._base}.proxy", "")])

    def _service(self, exchange: Exchange) -> str:
        service = super()._service(exchange)
        asked = exchange.query.removeprefix("service=") if service == "info/refs" else service
        if asked != "git-receive-pack":
            raise Refusal(404, "only plain pushes reach a repository on this machine, and no LFS")
        return service

    async def _forward(
        self, exchange: Exchange, url: str, body: AsyncIterable[bytes] | None, push: Push | None
    ) -> None:
        options = ["--stateless-rpc", *(["--advertise-refs"] if push is None else [])]
        git = await asyncio.create_subprocess_exec(
            *(*receive_pack(), *options, self._url.removeprefix("file://")),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,
            env=child_environment("basic") | {"PATH": absolute_path()},
            start_new_session=True,
        )
        assert git.stdin is not None and git.stdout is not None
        try:
            if push is not None and body is not None:
                await _feed(git.stdin, body)
            git.stdin.close()
            await exchange.skip_body()
            kind = b"advertisement" if push is None else b"result"
            headers = [(b"content-type", b"application/x-git-receive-pack-" + kind)]
            chunks = self._output(_GREETING * (push is None), git.stdout)
            await exchange.stream(200, headers, self._reported(push, chunks) if push else chunks)
        except BaseException:
            git.stdin.close()
            with suppress(OSError):
                os.killpg(git.pid, signal.SIGTERM)  # with it, git removes its lock files
            raise
        await git.wait()

    async def _output(self, start: bytes, pipe: asyncio.StreamReader) -> AsyncIterator[bytes]:
        yield start
        while chunk := await pipe.read(CHUNK_BYTES):
            yield chunk
        await flush_repository(self._url)


async def _feed(pipe: asyncio.StreamWriter, body: AsyncIterable[bytes]) -> None:
    async for chunk in body:
        try:
            pipe.write(chunk)
            await pipe.drain()
        except ConnectionError:  # git has refused the pack, and its output says why
            return


async def _no_token() -> str:
    return ""
