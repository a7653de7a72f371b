"""Starts each agent program once, to see whether its seat's budgets admit its first request.

Only the program knows its model and the size of its instructions. Its endpoint is a port of this
process that refuses every request, so nothing is paid for.
"""

import asyncio
import re
import shutil
from collections.abc import AsyncIterator
from contextlib import aclosing, closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from msgspec.structs import replace

from crewlet.agents.gateway.requests import read_request
from crewlet.agents.models.parts import RequestSizes
from crewlet.agents.workspaces.git import git
from crewlet.broker.memory import MemoryBroker
from crewlet.company import Company, HandlerSpec
from crewlet.company.secret import Secret
from crewlet.company.sections.confinement import OWN_BRANCHES
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.polling import feature as polling
from crewlet.node import Node
from crewlet.node.doctor.findings import WAIT_S, Finding
from crewlet.node.verbs.answer import Awaited, progress_of
from crewlet.testing.offline import offline

_REFUSAL: Final = b"HTTP/1.1 400 Only a test\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"


class _Endpoint:
    """A fake model endpoint that refuses every request.

    `was_asked` says whether the program's main request has arrived, which is one with tools.
    Requests without tools are its side work, and do not count.
    """

    was_asked = False

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, EOFError, ValueError, asyncio.LimitOverrunError):
            head = await reader.readuntil(b"\r\n\r\n")
            if length := re.search(rb"(?im)^content-length: (\d{1,7})\r", head):
                request = read_request(await reader.readexactly(int(length[1])))
                self.was_asked |= RequestSizes(request).has_tools
            writer.write(_REFUSAL)


async def try_budgets(company: Company, folder: Path) -> AsyncIterator[Finding]:
    """Yield a finding for each seat with an agent program, if the company has budgets."""
    for seat in company.agents() if company.budgets else ():
        handler = company.handler_of(seat)
        if handler is None or (program := handler.program) is None:
            continue
        name = program.command[0]
        if program.acp or program.args or program.pass_env:
            why = "with `acp`, `args` or `pass_env`, a test could reach a paid endpoint"
            yield Finding("skipped", f"budget of {seat.handle}", why)
        elif shutil.which(folder / name if "/" in name else name):  # or another finding says so
            with TemporaryDirectory(
                prefix="crewlet-doctor-", ignore_cleanup_errors=True
            ) as scratch:
                yield await _try_budget(company, seat.handle, handler, folder, Path(scratch))


async def _try_budget(
    company: Company, handle: str, handler: HandlerSpec, folder: Path, scratch: Path
) -> Finding:
    """Run one turn of the seat on a temporary node, and see if its request passes the budget."""
    endpoint = _Endpoint()
    async with await asyncio.start_server(endpoint.serve, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        isolated = await _redirected(company, handle, handler, url, scratch / "empty.git")
        broker = MemoryBroker().client("doctor")
        node = Node(isolated, folder=folder, broker=broker, data=scratch / "data", web=False)
        node.features.remove(polling.setup)
        async with node:
            sent = await node.send(handle, "This only tests the set-up.")
            async with aclosing(
                progress_of(node.parts, Awaited(sent.event.id, 2 * WAIT_S))
            ) as rows:
                end = await anext(rows)
            outage = node.outages.known(handle)
            await node.drain(0.0)
    check = f"budget of {handle}"
    if endpoint.was_asked:
        return Finding("ok", check, "it admits the program's first request")
    if outage is not None:
        return Finding("failed", check, outage.reason, outage.fix)
    return Finding("warning", check, f"the program made no request: {end.reason or end.outcome}")


async def _redirected(
    company: Company, handle: str, handler: HandlerSpec, url: str, repository: Path
) -> Company:
    """Return a copy of the company in which the seat's program talks to the fake endpoint `url`.

    A program with a checkout has more tools, and so a larger request. Such a seat therefore gets a
    checkout of an empty repository, which is created at `repository`.
    """
    assert handler.program is not None
    key = Secret("no-key-for-this-test")
    program = replace(handler.program, base_url=url, key=key, detach=False)
    handler = replace(handler, program=program, timeout_s=WAIT_S)
    # Replace all handlers and drop what reaches other systems. Then put this seat's program back.
    isolated = offline(company, lambda spec: True)
    seats = [
        replace(one, handler=handler) if one.handle == handle else one for one in isolated.seats
    ]
    workspace = company.workspaces.get(handle) or WorkspaceSpec()
    spec = WorkspaceSpec(
        sandbox=workspace.sandbox,
        network=workspace.network,
        read=workspace.read,
        wrapper=workspace.wrapper,
    )
    if workspace.repo and shutil.which("git"):
        await git(None, "init", "--quiet", "--bare", str(repository))
        spec = replace(
            spec, repo=str(repository), push=(OWN_BRANCHES,) if workspace.is_closed else None
        )
    return replace(isolated, seats=tuple(seats), workspaces={handle: spec})
