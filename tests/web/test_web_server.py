"""The server against malformed, slow and hanging clients."""

import asyncio
import socket

import pytest
from web_edge import head, node, signed, until

from crewlet.errors import NodeRefused
from crewlet.web import Limits, WebServer, make_app
from tests.clocks import run_on_idle_time

pytestmark = pytest.mark.slow

BODY = b'{"action":"opened"}'
SMALL = Limits(body_bytes=1000, body_s=0.3)


class TestSizes:
    """T17: the size limit holds whatever Content-Length says."""

    def test_an_oversized_content_length_is_refused_before_reading(self) -> None:
        async def play() -> None:
            async with node() as n:
                reader, writer = await n.connect()
                writer.write(head(BODY, "content-length: 6291457"))
                line = await asyncio.wait_for(reader.readline(), 5)
                assert line.startswith(b"HTTP/1.1 413")
                writer.close()
                assert n.edge.accepted == []

        run_on_idle_time(play())

    def test_the_largest_body_is_taken_and_one_byte_more_is_not(self) -> None:
        async def play() -> None:
            async with node() as n:
                body = b'"' + b"x" * (6 * 1024 * 1024 - 2) + b'"'
                assert (await n.post(body)).status_code == 202
                assert (await n.post(body + b" ")).status_code == 413

        run_on_idle_time(play())

    def test_chunks_are_counted(self) -> None:
        async def play() -> None:
            async with node(SMALL) as n:
                chunk = b"64\r\n" + b" " * 100 + b"\r\n"
                reader, writer = await n.connect()
                writer.write(head(BODY, "transfer-encoding: chunked") + chunk * 11)
                assert b" 413 " in await asyncio.wait_for(reader.readline(), 5)
                writer.close()

                exact = b"13\r\n" + BODY + b"\r\n0\r\n\r\n"
                answer = await n.raw(
                    head(BODY, "transfer-encoding: chunked", "connection: close") + exact
                )
                assert b" 202 " in answer

        run_on_idle_time(play())

    def test_a_body_shorter_than_its_content_length_is_not_published(self) -> None:
        async def play() -> None:
            async with node(SMALL) as n:
                assert b" 408 " in await n.raw(head(BODY, "content-length: 500") + BODY)
                _, writer = await n.connect()
                writer.write(head(BODY, "content-length: 500") + BODY)
                await writer.drain()
                writer.close()
                assert (await n.post(BODY)).status_code == 202
                assert len(n.edge.accepted) == 1

        run_on_idle_time(play())

    def test_a_body_longer_than_its_content_length_is_truncated(self) -> None:
        async def play() -> None:
            async with node() as n:
                start = head(BODY, "content-length: 10", "connection: close")
                answer = await n.raw(start + BODY)
                assert b" 401 " in answer.split(b"\r\n")[0] and n.edge.accepted == []

        run_on_idle_time(play())

    def test_broken_chunks_publish_nothing(self) -> None:
        async def play() -> None:
            async with node() as n:
                answer = await n.raw(head(BODY, "transfer-encoding: chunked") + b"zz\r\n" + BODY)
                assert b" 400 " in answer.split(b"\r\n")[0] and n.edge.accepted == []

        run_on_idle_time(play())

    @pytest.mark.parametrize(
        ("data", "status"),
        [
            (b"nonsense\r\n\r\n", b"400"),
            (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + b"\x00" * 50 + b"\r\n\r\n", b"400"),
            (b"GET / HTTP/1.1\r\nhost: a\r\nx: " + b"y" * 70_000, b"431"),
            (head(BODY, "content-length: -1"), b"400"),
            (head(BODY, "content-length: 5", "content-length: 6"), b"400"),
        ],
        ids=["nonsense", "tls", "head", "negative", "two-lengths"],
    )
    def test_a_malformed_request_gets_a_json_error(self, data: bytes, status: bytes) -> None:
        async def play() -> None:
            async with node() as n:
                answer = await n.raw(data)
                assert answer.split(b" ")[1] == status and b'{"error":' in answer
                assert (await n.client.get("/health")).status_code == 200

        run_on_idle_time(play())


class TestSlowClients:
    """T19: slow clients do not block others."""

    def test_200_slow_clients_block_no_request_and_are_dropped(self) -> None:
        async def play() -> None:
            async with node(head_s=0.5) as n:
                slow = [await n.connect() for _ in range(200)]
                for _, writer in slow:
                    writer.write(b"POST /webhooks/github HTTP/1.1\r\nhost: a\r\n")
                started = asyncio.get_running_loop().time()
                assert (await n.post(BODY)).status_code == 202
                assert asyncio.get_running_loop().time() - started < 0.5

                async def trickle(writer: asyncio.StreamWriter) -> None:
                    while True:
                        writer.write(b"x")
                        await asyncio.sleep(0.1)

                trickles = [asyncio.create_task(trickle(writer)) for _, writer in slow[:20]]
                ended = await asyncio.wait_for(
                    asyncio.gather(*(r.read() for r, _ in slow), return_exceptions=True), 5
                )
                assert len(ended) == 200
                for task in trickles:
                    task.cancel()
                for _, writer in slow:
                    writer.close()

        run_on_idle_time(play())

    def test_a_second_head_is_bounded_like_the_first(self) -> None:
        async def play() -> None:
            async with node(head_s=0.2) as n:
                reader, writer = await n.connect()
                writer.write(b"GET /health HTTP/1.1\r\nhost: a\r\n\r\n")
                assert b" 200 " in await reader.readline()
                writer.write(b"GET /hea")
                started = asyncio.get_running_loop().time()
                with pytest.raises(ConnectionResetError):
                    while await asyncio.wait_for(reader.read(1000), 5):
                        pass
                    raise ConnectionResetError  # a clean close also passes
                assert asyncio.get_running_loop().time() - started < 2
                writer.close()

        run_on_idle_time(play())

    def test_a_slow_body_is_dropped_and_others_go_on(self) -> None:
        async def play() -> None:
            async with node(SMALL) as n:
                reader, writer = await n.connect()
                writer.write(head(BODY, "content-length: 19") + BODY[:3])
                assert (await n.post(BODY)).status_code == 202
                assert b" 408 " in await asyncio.wait_for(reader.readline(), 5)
                writer.close()

        run_on_idle_time(play())

    def test_the_connection_limit_includes_idle_connections(self) -> None:
        async def play() -> None:
            async with node(most=3) as n:
                idle = [await n.connect() for _ in range(3)]
                await until(lambda: True)
                assert b" 503 " in await n.raw(b"")
                for _, writer in idle:
                    writer.close()

                async def served() -> bool:
                    return b" 200 " in await n.raw(
                        b"GET /health HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n"
                    )

                for _ in range(100):
                    if await served():
                        break
                    await asyncio.sleep(0.02)
                else:
                    pytest.fail("the places were never given back")

        run_on_idle_time(play())


class TestStop:
    """C35: stopping takes bounded time."""

    @pytest.mark.field("C35")
    def test_open_connections_do_not_delay_the_stop(self) -> None:
        async def play() -> None:
            async with node() as n:
                assert (await n.client.get("/health")).status_code == 200  # stays, keep-alive
                _idle = await n.connect()
                _, half = await n.connect()
                half.write(b"POST /webhooks/github HTTP/1.1\r\nho")
                _, hanging = await n.connect()
                hanging.write(head(BODY, "content-length: 500") + BODY)
                await n.client.get("/health")
                started = asyncio.get_running_loop().time()
                await n.server.stop(0.3)
                assert asyncio.get_running_loop().time() - started < 1.5
                assert n.edge.accepted == []
                with pytest.raises(OSError):
                    await n.connect()
                for writer in (_idle[1], half, hanging):
                    writer.close()

        run_on_idle_time(play())

    @pytest.mark.field("C35")
    def test_a_running_request_is_answered(self) -> None:
        async def play() -> None:
            async with node() as n:
                n.edge.gate.clear()
                request = asyncio.create_task(n.post(BODY))
                await until(lambda: n.edge.waiting == 1)
                stop = asyncio.create_task(n.server.stop(5))
                await asyncio.sleep(0.05)
                assert not stop.done()
                n.edge.gate.set()
                assert (await request).status_code == 202
                await asyncio.wait_for(stop, 1)

        run_on_idle_time(play())

    def test_a_request_that_does_not_end_is_cut_off(self) -> None:
        async def play() -> None:
            async with node() as n:
                n.edge.gate.clear()
                request = asyncio.create_task(n.post(BODY))
                await until(lambda: n.edge.waiting == 1)
                started = asyncio.get_running_loop().time()
                await n.server.stop(0.1)
                assert asyncio.get_running_loop().time() - started < 3
                await asyncio.wait({request})
                assert request.exception() is not None
                await n.server.stop(0.1)  # a second stop does nothing

        run_on_idle_time(play())


class TestStart:
    def test_a_port_in_use_is_refused_with_a_hint(self) -> None:
        async def play() -> None:
            async with node() as n:
                port = n.server.port
                with pytest.raises(NodeRefused) as refused:
                    await WebServer().start(make_app(n.edge), port=port)
                assert str(port) in str(refused.value) and "--port" in str(refused.value)

        run_on_idle_time(play())

    @pytest.mark.parametrize(
        ("host", "port"), [("no.such.host.invalid", 0), ("127.0.0.1", 70_000), ("192.0.2.1", 0)]
    )
    def test_an_address_that_cannot_be_bound_is_refused(self, host: str, port: int) -> None:
        async def play() -> None:
            async with node() as n:
                with pytest.raises(NodeRefused, match="cannot listen on"):
                    await WebServer().start(make_app(n.edge), host, port)

        run_on_idle_time(play())

    def test_the_port_is_free_again_after_the_stop(self) -> None:
        async def play() -> None:
            async with node() as n:
                port = n.server.port
                await n.client.get("/health")
                await n.server.stop(0.1)
                again = WebServer()
                await again.start(make_app(n.edge), "localhost", port)
                assert again.port == port
                await again.stop(0.1)

        run_on_idle_time(play())

    def test_signal_handlers_are_unchanged(self) -> None:
        import signal

        async def play() -> None:
            before = [signal.getsignal(s) for s in (signal.SIGINT, signal.SIGTERM)]
            async with node():
                after = [signal.getsignal(s) for s in (signal.SIGINT, signal.SIGTERM)]
                assert after == before

        run_on_idle_time(play())


def test_aborted_requests_publish_nothing() -> None:
    async def play() -> None:
        async with node() as n:
            for _ in range(20):
                _, writer = await n.connect()
                sock = writer.get_extra_info("socket")
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\x01\0\0\0\0\0\0\0")
                writer.write(head(BODY, "content-length: 19") + BODY[:5])
                await writer.drain()
                writer.transport.abort()
            response = await n.client.post("/webhooks/github", content=BODY, headers=signed(BODY))
            assert response.status_code == 202
            assert len(n.edge.accepted) == 1

    run_on_idle_time(play())
