"""The runner's process, and what it does with requests while its node is away."""

import asyncio
import socket
import sys
from contextlib import asynccontextmanager

import pytest

from actors.syscalls import short_address
from crewlet.agents.gateway.server import Gateway
from crewlet.agents.programs import runner
from crewlet.agents.programs.run_folder import End, RunFolder
from tests.agents.programs.company import until
from tests.agents.programs.detached import in_loop, leftovers

pytestmark = pytest.mark.real


@asynccontextmanager
async def started(tmp_path, *argv):
    folder = RunFolder(tmp_path, "dev")
    await folder.renew()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        job = {"argv": list(argv or ["sleep", "900"]), "variables": {}, "folder": str(tmp_path)}
        job |= {"stdin": "", "timeout_s": 0, "orphan_s": 900, "starts": {"abc": '{"A": "1"}'}}
        await folder.start(job | {"port_fd": listener.fileno()}, {})
        folder.port = listener.getsockname()[1]
    try:
        yield folder
    finally:
        await folder.clear()


async def sent(folder, request):
    reader, writer = await asyncio.open_connection("127.0.0.1", folder.port)
    writer.write(request)
    await writer.drain()
    return reader, writer


async def node(folder, seen, *, answers=True):
    """Listen as a node that keeps each request, and answers it or closes."""

    async def serve(reader, writer):
        if line := await reader.readline():
            seen.append(line)
            if not answers:
                server.close()
            writer.write(b"answer\n" * answers)
        writer.close()

    (path := folder.path / runner.NODE).unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX)
    with short_address(str(path)) as address:
        listener.bind(address)
    server = await asyncio.start_unix_server(serve, sock=listener)
    return server


@pytest.mark.certifies(590)
@in_loop
async def test_a_held_request_reaches_the_next_node_unless_its_client_has_closed(tmp_path):
    async with started(tmp_path) as folder:
        given_up, writer = await sent(folder, b"POST /given-up\n" + bytes(3_000_000))
        writer.write_eof()
        assert await given_up.read() == b""
        reader, writer = await sent(folder, b"POST /held\n")
        async with await node(folder, seen := []):
            assert await reader.read() == b"answer\n"
    assert seen == [b"POST /held\n"]


@pytest.mark.certifies(590)
@in_loop
async def test_a_program_keeps_no_idle_connection_that_a_stopping_node_could_cut(tmp_path):
    async with started(tmp_path) as folder:
        gateway = Gateway(tmp_path, lambda: asyncio.sleep(0), secret="secret")
        gateway.routes["mcp"] = lambda exchange: exchange.answer(200, b"done")
        async with gateway.listening(folder.path / runner.NODE):
            reader, _ = await sent(folder, b"POST /secret/mcp HTTP/1.1\r\nHost: a\r\n\r\n")
            assert b"connection: close" in (await reader.readuntil(b"done")).lower()
            assert await reader.read() == b""


@pytest.mark.parametrize(("first", "times"), [(b"POST /a\n", 2), (b"CONNECT a:443\n", 1)])
@in_loop
async def test_a_request_whose_node_died_is_sent_again_but_no_tunnel(tmp_path, first, times):
    async with started(tmp_path) as folder:
        await node(folder, seen := [], answers=False)
        reader, _writer = await sent(folder, first)
        await until(lambda: asyncio.sleep(0, seen))
        async with await node(folder, seen):
            assert await reader.read() == b"answer\n" * (times - 1)
    assert seen == [first] * times


@in_loop
async def test_a_container_gets_its_variables_once_and_without_a_node(tmp_path):
    async with started(tmp_path) as folder:
        reader, _writer = await sent(folder, b"START abc HTTP/1.1\r\n\r\n")
        assert await reader.readline() == b'{"A": "1"}\n'
        again, _other = await sent(folder, b"START abc HTTP/1.1\r\n\r\n")
        assert await again.read() == b""
    assert await reader.read() == b""


@in_loop
async def test_the_end_is_kept_with_the_last_of_much_standard_error(tmp_path):
    script = "import sys; sys.stderr.write('x' * 5_000_000 + 'the error'); sys.exit(3)"
    async with started(tmp_path, sys.executable, "-S", "-c", script) as folder:
        assert await until(lambda: asyncio.sleep(0, folder.end())) == End(3, "")
        kept = (folder.path / runner.STDERR).read_text()
    assert kept.endswith("the error") and len(kept) < 1_300_000


@in_loop
async def test_a_program_that_ignores_sigterm_ends_with_its_children(tmp_path):
    async with started(tmp_path, "sh", "-c", "trap '' TERM; sleep 900 & touch up; wait") as folder:
        await until(lambda: asyncio.sleep(0, (tmp_path / "up").exists()))
        await folder.stop()
        assert folder.end() == End(-9, runner.STOPPED)
    await until(lambda: asyncio.sleep(0, not leftovers(tmp_path)))


@in_loop
async def test_a_program_that_cannot_start_is_an_error_at_once(tmp_path):
    with pytest.raises(FileNotFoundError):
        async with started(tmp_path, "/no/such/program"):
            pass
