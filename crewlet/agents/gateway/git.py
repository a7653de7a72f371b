"""The gateway's route `/git`: a proxy between git in a sandbox and the git host.

It adds the workspace's token to each request, so the sandboxed command never sees the token. It
also reads which refs a push would change, and refuses the push if the seat may not change one of
them.
"""

import re
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Mapping
from typing import Final
from urllib.parse import unquote, urljoin, urlsplit

from crewlet.agents.gateway.exchange import Exchange, Refusal
from crewlet.agents.gateway.lfs import TRANSFERS, Transfers
from crewlet.agents.gateway.pushes import (
    MAX_COMMANDS_BYTES,
    Push,
    read_push,
    refusal_of,
    results_in,
)
from crewlet.agents.gateway.refusals import Refusals
from crewlet.agents.gateway.upstream import Upstream, body_of, passed_on
from crewlet.agents.workspaces.credentials import authorization, git_settings

_PATH: Final = re.compile(
    r"(?P<repo>(/[\w.~%+@-]+)+?)/(?P<service>info/refs|git-upload-pack|git-receive-pack"
    r"|info/lfs/(objects/batch|locks|locks/verify|locks/[\w-]+/unlock))",
    re.ASCII,
)
_MAX_PATH: Final = 1000
_REPORT: Final = b"application/x-git-receive-pack-result"

type MayPush = Callable[[str], bool | Awaitable[bool]]
"""Takes the full name of a ref, and returns whether the seat may push to it."""
type OnPush = Callable[[Mapping[str, str]], Awaitable[None]]
"""Gets, after a push, each ref with the reason for its refusal, or '' if it was accepted."""


class GitRoute:
    """Serves the repository `url` at the gateway's address `base`.

    With `may_push`, only that repository is served, and each ref of a push is checked. If it is
    None, all repositories on the same host are served, and pushes are not checked.
    """

    def __init__(
        self,
        url: str,
        base: str,
        token: Callable[[], Awaitable[str]],
        may_push: MayPush | None,
        refusals: Refusals,
        on_push: OnPush | None = None,
    ) -> None:
        self._on_push = on_push
        parts = urlsplit(url)
        self._site = f"{parts.scheme}://{parts.netloc}"
        self._repo = _bare(parts.path)
        self._base = base
        self._token = token
        self._may_push = may_push
        self._refusals = refusals
        self.upstream = Upstream()
        self._transfers = Transfers(self._site, base, self.upstream)

    @property
    def variables(self) -> dict[str, str]:
        """The environment variables that make git send its requests to this route."""
        path = "/" if self._may_push is None else self._repo
        rewrite = (f"url.{self._base}{path}.insteadOf", self._site + path)
        return git_settings([rewrite, (f"http.{self._base}.proxy", "")])

    async def __call__(self, exchange: Exchange) -> None:
        if exchange.path.startswith(TRANSFERS):
            await self._transfers.make(exchange, await self._authorization())
            return
        service = self._service(exchange)
        url = self._site + exchange.path + (f"?{exchange.query}" if exchange.query else "")
        if service == "info/lfs/objects/batch":
            await self._transfers.batch(exchange, url, await self._authorization())
            return
        if service != "git-receive-pack":
            await self._forward(exchange, url, body_of(exchange), None)
            return
        push, start = await _commands(exchange, must_read=self._may_push is not None)
        if push and self._may_push and (reasons := await self._refused(push, self._may_push)):
            await self._tell(push, report := refusal_of(push, reasons))
            await exchange.answer(200, report, _REPORT)
            return
        await self._forward(exchange, url, _joined(start, exchange.body()), push)

    async def _forward(
        self, exchange: Exchange, url: str, body: AsyncIterable[bytes] | None, push: Push | None
    ) -> None:
        """Send the request to the git host with the token, and stream the answer back."""
        headers = passed_on(exchange.headers) | await self._authorization()
        if push is not None:
            headers[b"accept-encoding"] = b"identity"
        async with self.upstream.request(exchange.method, url, headers, body) as response:
            if response.status_code == 401:  # git would ask for a password
                raise Refusal(403, "the git host has refused `workspace.token`")
            answered = passed_on(response.headers.raw)
            if location := response.headers.get("location"):
                moved = urljoin(url, location)
                if moved.startswith(f"{self._site}/"):
                    answered[b"location"] = (self._base + moved[len(self._site) :]).encode()
            chunks: AsyncIterator[bytes] = response.aiter_raw()
            chunks = chunks if push is None else self._reported(push, chunks)
            await exchange.stream(response.status_code, answered.items(), chunks)

    async def _reported(self, push: Push, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """Yield the host's answer to a push, and then pass the result of each ref to `on_push`."""
        report = b""
        async for chunk in chunks:
            report += chunk[: 4 * MAX_COMMANDS_BYTES - len(report)]
            yield chunk
        await self._tell(push, report)

    async def _tell(self, push: Push, report: bytes) -> None:
        if self._on_push is not None and push.refs:  # git first probes with an empty push
            await self._on_push(results_in(report, push))

    def _service(self, exchange: Exchange) -> str:
        """Return the end of the request's path that names the operation, such as `info/refs`.

        Raises Refusal if the request is not one of git or LFS, or if this seat may not make it.
        """
        matched = _PATH.fullmatch(exchange.path[: _MAX_PATH + 1])
        plain = unquote(exchange.path)
        may_escape = re.search(r"/\.\.?[/;]|[\\%]", plain) or "%2f" in exchange.path.lower()
        if matched is None or may_escape or len(exchange.path) > _MAX_PATH:
            raise Refusal(403, "this is not a path of git's smart protocol or of LFS")
        service = matched["service"]
        if self._may_push is not None:
            if _bare(matched["repo"]) != self._repo:
                raise Refusal(403, f"this seat's repository is {self._site}{self._repo}")
            if service.endswith("/unlock"):
                raise Refusal(403, "this seat cannot remove LFS locks")
        if exchange.method not in ("GET", "POST"):
            raise Refusal(405, "git needs only GET and POST")
        return service

    async def _refused(self, push: Push, may_push: MayPush) -> dict[str, str]:
        """Return the refs of the push that are refused, each with the reason."""
        allowed = {}
        for ref in push.refs:
            answer = may_push(ref)
            allowed[ref] = answer if isinstance(answer, bool) else await answer
        return self._reasons(push, lambda ref: allowed[ref])

    def _reasons(self, push: Push, may_push: Callable[[str], bool]) -> dict[str, str]:
        if b"push-options" in push.capabilities:  # on GitLab, one of them merges the branch
            return dict.fromkeys(push.refs, "crewlet: this seat cannot use push options")
        return {
            ref: f"crewlet: {self._refusals.ref(ref)}" for ref in push.refs if not may_push(ref)
        }

    async def _authorization(self) -> dict[bytes, bytes]:
        token = await self._token()
        return {b"authorization": authorization(self._site, token).encode()} if token else {}


async def _commands(exchange: Exchange, *, must_read: bool) -> tuple[Push | None, bytes]:
    """Read the ref updates at the start of a push. Return them and the bytes read so far.

    If they cannot be parsed, raise Refusal with `must_read`, and otherwise return None for them.
    """
    start = b""
    try:
        if exchange.header(b"content-encoding"):
            raise ValueError("it is compressed")
        async for chunk in exchange.body():
            start += chunk
            if (push := read_push(start)) is not None:
                return push, start
        raise ValueError("it ends too early")
    except ValueError as error:
        if not must_read:
            return None, start
        raise Refusal(400, f"cannot check this push: {error}") from None


async def _joined(start: bytes, rest: AsyncIterable[bytes]) -> AsyncIterator[bytes]:
    yield start
    async for chunk in rest:
        yield chunk


def _bare(path: str) -> str:
    return path.rstrip("/").removesuffix(".git")
