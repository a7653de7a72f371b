"""The gateway's route to a repository on this machine, on the node's own event loop."""

import asyncio

import httpx2
import pytest

from crewlet.agents.gateway.local_git import LocalGitRoute
from crewlet.agents.gateway.refusals import Refusals
from crewlet.agents.gateway.server import Gateway
from crewlet.node.process.event_loop import new_event_loop
from tests.agents.workspaces.test_gateway_rules import packet

pytestmark = pytest.mark.real


@pytest.fixture(autouse=True)
def _git_ends_first(monkeypatch):
    """As on a busy machine, git ends before the gateway writes to it."""
    start = asyncio.create_subprocess_exec

    async def ended(*words, **options):
        git = await start(*words, **options)
        if "--stateless-rpc" in words:
            if "--advertise-refs" not in words:
                git.stdin.write(b"no packet")
            await git.wait()
        return git

    monkeypatch.setattr(asyncio, "create_subprocess_exec", ended)


def ask(origin, method, path, body=None):
    async def main():
        gateway = Gateway(origin.parent, lambda: asyncio.sleep(0))
        async with gateway.listening(), httpx2.AsyncClient(trust_env=False, timeout=60) as client:
            base = f"{gateway.url}/git"
            route = LocalGitRoute(f"file://{origin}", base, lambda ref: True, Refusals(print))
            gateway.routes["git"] = route
            gateway.resources.push_async_callback(route.upstream.aclose)
            return await client.request(method, f"{base}/local/{path}", content=body)

    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        return runner.run(main())


@pytest.mark.parametrize("service", ["git-upload-pack", "git-receive-pack"])
def test_refs_are_listed_also_if_git_has_already_ended(origin, service):
    answer = ask(origin, "GET", f"info/refs?service={service}")
    assert answer.status_code == 200
    assert "refs/heads/trunk" in answer.text


def test_a_push_that_git_has_stopped_reading_gets_gits_output(origin):
    command = packet(f"{'0' * 40} {'a' * 40} refs/heads/work\0 report-status")
    answer = ask(origin, "POST", "git-receive-pack", command + b"0000PACK")
    assert (answer.status_code, answer.content) == (200, b"")
