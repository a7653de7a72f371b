"""The gateway's route `/git` for a repository that is a folder on this machine.

A command in the sandbox cannot see that folder. Its git is configured to send HTTP requests to the
gateway instead, and this route answers each one by running `git upload-pack` (a fetch) or `git
receive-pack` (a push) on the folder.
"""

import asyncio
import os
import re
import signal
import zlib
from collections.abc import AsyncIterable, AsyncIterator, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from crewlet.agents.gateway.exchange import CHUNK_BYTES, Exchange, Refusal
from crewlet.agents.gateway.git import GitRoute, MayPush, OnPush
from crewlet.agents.gateway.lfs import TRANSFERS
from crewlet.agents.gateway.local_lfs import LocalFiles
from crewlet.agents.gateway.pushes import Push
from crewlet.agents.gateway.refusals import Refusals
from crewlet.agents.processes.environment import absolute_path, child_environment
from crewlet.agents.workspaces.credentials import git_settings
from crewlet.agents.workspaces.durable import common_dir, flush_repository, receive_pack

_NAME: Final = "/local"
"""The repository's path in the URL, in place of the path of its folder."""
_WANTS: Final = ("Any", "Tip", "Reachable")
"""Names git's three settings that let a client fetch an object by its id. All are turned off."""
MAX_FETCH_BYTES: Final = 16 * 1024 * 1024
"""A fetch's request has 50 bytes for each ref that it wants and each commit that it has."""


class LocalGitRoute(GitRoute):
    """Serves a local repository's branches and tags, and hides its stash and other refs.

    If `may_push` is None, every push is refused. `pushes` has the ref patterns of `workspace.push`;
    the refs under them are shown too. The repository's own hooks run, as for any push.
    """

    def __init__(
        self,
        url: str,
        base: str,
        may_push: MayPush | None,
        refusals: Refusals,
        on_push: OnPush | None = None,
        pushes: Iterable[str] = (),
    ) -> None:
        may_push_ref = may_push or (lambda ref: False)
        super().__init__(f"file://{_NAME}", base, _no_token, may_push_ref, refusals, on_push)
        self._url = url
        self._folder = Path(url.removeprefix("file://"))
        self._takes_pushes = may_push is not None
        lfs = common_dir(self._folder) / "lfs"
        self._files = LocalFiles(lfs, base, takes_uploads=self._takes_pushes)
        prefixes = (_fixed_prefix(pattern) for pattern in pushes if pattern.startswith("refs/"))
        shown = [f"!{prefix}" for prefix in ("refs/heads", "refs/tags", *prefixes)]
        self._hidden = ["HEAD", "refs", *shown, "refs/stash"]  # the last match decides

    @property
    def variables(self) -> dict[str, str]:
        rewrite = (f"url.{self._base}{_NAME}.insteadOf", self._url)
        no_locks = (f"lfs.{self._base}.locksverify", "false")
        return git_settings([rewrite, no_locks, (f"http.{self._base}.proxy", "")])

    async def __call__(self, exchange: Exchange) -> None:
        if exchange.path.startswith(TRANSFERS):
            await self._files.transfer(exchange)
        elif (service := self._service(exchange)) == "info/lfs/objects/batch":
            await self._files.batch(exchange)
        elif service.startswith("info/lfs/"):
            raise Refusal(404, "a repository on this machine has no LFS locks")
        else:
            await super().__call__(exchange)

    def _program(self, exchange: Exchange) -> str:
        """Return the name of the git program that the request is for. Raises Refusal."""
        service = self._service(exchange)
        program = exchange.query.removeprefix("service=") if service == "info/refs" else service
        if program == "git-receive-pack" and not self._takes_pushes:
            raise Refusal(403, "this command cannot push; an agent pushes with `workspace_push`")
        if program not in ("git-receive-pack", "git-upload-pack"):
            raise Refusal(404, "only git's smart protocol reaches a repository on this machine")
        return program

    def _command(self, program: str, *, lists_refs: bool) -> list[str]:
        """Return the git command that serves a request.

        Git uses version 0 of its protocol here. In that version it sends only objects that can be
        reached from a shown ref, so a client cannot fetch the stash by its id.
        """
        settings = [f"transfer.hideRefs={one}" for one in self._hidden]
        settings += [f"uploadpack.allow{kind}SHA1InWant=false" for kind in _WANTS]
        git, *rest = receive_pack() if program == "git-receive-pack" else ["git", "upload-pack"]
        options = ["--stateless-rpc", *(["--advertise-refs"] if lists_refs else [])]
        words = [word for one in settings for word in ("-c", one)]
        return [git, *words, *rest, *options, str(self._folder)]

    async def _forward(
        self, exchange: Exchange, url: str, body: AsyncIterable[bytes] | None, push: Push | None
    ) -> None:
        """Answer the request with the output of git on the local folder. `url` is not used."""
        program = self._program(exchange)
        lists_refs = self._service(exchange) == "info/refs"
        is_fetch = program == "git-upload-pack" and not lists_refs
        wanted = await _fetch_request(exchange) if is_fetch else b""
        git = await asyncio.create_subprocess_exec(
            *self._command(program, lists_refs=lists_refs),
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
            if not git.stdin.is_closing():  # git lists refs without input, and may have ended
                git.stdin.write(wanted)  # without waiting, because git answers while it reads
            git.stdin.close()
            await exchange.skip_body()
            kind = "advertisement" if lists_refs else "result"
            headers = [(b"content-type", f"application/x-{program}-{kind}".encode())]
            chunks = self._output(_greeting(program) if lists_refs else b"", git.stdout)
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


def _fixed_prefix(pattern: str) -> str:
    """Cut a ref pattern before its first wildcard: `refs/notes/ci-*` gives `refs/notes`."""
    return re.sub(r"/[^/]*[*{].*", "", pattern)


def _greeting(program: str) -> bytes:
    """Return the lines with which git's HTTP protocol begins a list of refs."""
    line = f"# service={program}\n".encode()
    return b"%04x%b0000" % (len(line) + 4, line)


async def _fetch_request(exchange: Exchange) -> bytes:
    """Read the body of a fetch, and decompress it: git compresses a long one."""
    body = await exchange.whole_body(MAX_FETCH_BYTES)
    if not exchange.header(b"content-encoding"):
        return body
    try:
        return zlib.decompressobj(wbits=31).decompress(body, MAX_FETCH_BYTES)
    except zlib.error:
        raise Refusal(400, "the request is not in gzip's format") from None


async def _feed(pipe: asyncio.StreamWriter, body: AsyncIterable[bytes]) -> None:
    async for chunk in body:
        if pipe.is_closing():  # uvloop raises RuntimeError for such a write
            return
        try:
            pipe.write(chunk)
            await pipe.drain()
        except ConnectionError:  # git has refused the pack, and its output says why
            return


async def _no_token() -> str:
    return ""
