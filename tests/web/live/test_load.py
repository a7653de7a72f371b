"""Real sockets on a loaded node. `pytest -s` prints its figures."""

import asyncio
import socket
import statistics
import time
from datetime import datetime
from urllib.parse import urlsplit

import httpx2
import msgspec
import psutil
import pytest
from websockets.asyncio.client import connect

from tests.web.live.load import PER_SECOND, SEATS, loaded_site

SPAN_S = 15
CLOSED_S = 120


class Head(msgspec.Struct):
    type: str
    seq: int = 0
    at: datetime | None = None
    events: list[msgspec.Raw] = []
    seats: list[msgspec.Raw] = []
    left_out: int = 0


class Reader:
    def __init__(self):
        self.frames = []

    async def read(self, url, headers):
        async with connect(url, additional_headers=headers, max_size=None, proxy=None) as ws:
            async for text in ws:
                frame = msgspec.json.decode(text, type=Head)
                delay_s = time.time() - frame.at.timestamp()
                events = len(frame.events) + frame.left_out
                self.frames.append((frame.type, frame.seq, events, len(frame.seats), delay_s))


async def measured(name, process, readers):
    marks, began = [len(one.frames) for one in readers], time.monotonic()
    cpu_s = sum(process.cpu_times()[:2])
    await asyncio.sleep(SPAN_S)
    span_s = time.monotonic() - began
    frames = [row for one, mark in zip(readers, marks, strict=True) for row in one.frames[mark:]]
    figures = {
        "cpu_percent": round(100 * (sum(process.cpu_times()[:2]) - cpu_s) / span_s, 1),
        "rss_mib": process.memory_info().rss >> 20,
    }
    if frames:
        figures["events_per_s"] = round(sum(row[2] for row in frames) / len(readers) / span_s)
        figures["deltas_per_s"] = round(len(frames) / len(readers) / span_s, 1)
        figures["median_delay_ms"] = round(1000 * statistics.median(row[4] for row in frames))
    print(name, figures)
    return figures


async def never_reading(url, headers):
    raw = socket.socket()
    raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    raw.connect(("127.0.0.1", urlsplit(url).port))
    options = {"max_size": None, "ping_interval": None, "sock": raw}
    ws = await connect(url, additional_headers=headers, **options)
    ws.transport.pause_reading()
    return ws


def is_open(process, port):
    return any(one.raddr and one.raddr.port == port for one in process.net_connections())


@pytest.mark.long
@pytest.mark.timeout(420)
@pytest.mark.certifies(212)
def test_nine_tabs_get_every_delta_beside_one_that_never_reads():
    async def main(process, url, headers):
        await measured("no tab", process, [])
        readers = [Reader() for _ in range(9)]
        tasks = [asyncio.create_task(one.read(url, headers)) for one in readers]
        async with asyncio.timeout(60):
            while not all(len(one.frames) > 20 for one in readers):
                await asyncio.sleep(0.1)
        await measured("9 tabs", process, readers)
        marks = [len(one.frames) for one in readers]
        stalled = await never_reading(url, headers)
        figures = await measured("9 tabs and one that never reads", process, readers)
        async with asyncio.timeout(CLOSED_S):
            while is_open(process, stalled.local_address[1]):
                await asyncio.sleep(0.5)
        stalled.transport.abort()
        assert not any(task.done() for task in tasks)
        for task in tasks:
            task.cancel()
        assert figures["events_per_s"] > PER_SECOND / 2
        for one, mark in zip(readers, marks, strict=True):
            kind, _, _, seats, _ = one.frames[0]
            assert (kind, seats) == ("snapshot", SEATS)
            later, first = one.frames[mark:], one.frames[mark][1]
            assert [row[:2] for row in later] == [("delta", first + n) for n in range(len(later))]

    with loaded_site() as site:
        base, code = site.link().split("/#code=")
        session = httpx2.post(
            f"{base}/session", json={"code": code}, headers={"origin": base}, trust_env=False
        )
        headers = {"origin": base, "cookie": session.headers["set-cookie"].split(";")[0]}
        url = f"{base.replace('http', 'ws', 1)}/ws/stream"
        asyncio.run(main(psutil.Process(site.process.pid), url, headers))
