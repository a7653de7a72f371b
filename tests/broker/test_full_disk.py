"""A full disk loses no acknowledged message, and the server continues when there is room again."""

import asyncio
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.ports import Unavailable
from crewlet.broker.server.log_monitor import ROOM_BYTES, DiskWatch, finding
from tests.broker.cluster import publish_all
from tests.broker.real import box, done, emptied, eventually, serving, started, work

MIB = 2**20
DISK_FULL = "[ERR] filestore [crewlet_agent] critical write error: write x: no space left on device"


@pytest.mark.parametrize(
    ("lines", "was_full", "free", "found"),
    [
        ("", False, 0, "full"),  # the log is on that disk too
        ("", False, MIB, "fine"),
        ("[inf] server is ready", False, 10 * ROOM_BYTES, "fine"),
        (DISK_FULL, False, 10 * ROOM_BYTES, "full"),
        (DISK_FULL, True, 0, "still full"),
        ("", True, ROOM_BYTES - 1, "still full"),
        ("", True, ROOM_BYTES, "room again"),
    ],
)
def test_the_disk_state_follows_from_the_log_and_the_free_space(
    lines: str, was_full: bool, free: int, found: str
) -> None:
    assert finding(lines, was_full=was_full, free=free, total=1000 * ROOM_BYTES) == found


def test_a_quarter_of_a_small_disk_is_enough_room() -> None:
    assert finding("", was_full=True, free=10 * MIB, total=40 * MIB) == "room again"
    assert finding("", was_full=True, free=9 * MIB, total=40 * MIB) == "still full"


def test_log_lines_of_an_earlier_server_are_ignored(tmp_path: Path) -> None:
    file = tmp_path / "log"
    file.write_text(DISK_FULL)
    watch = DiskWatch(file, tmp_path, lambda _: (100 * MIB, 80 * MIB, 20 * MIB))
    assert watch.look() == "fine"
    with file.open("a") as log:
        log.write(f"\n{DISK_FULL.upper()}\n")
    assert [watch.look(), watch.look()] == ["full", "still full"]


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    place = tmp_path / "disk"
    place.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", "size=40m", "crewlet-test", str(place)]
    allowed = os.geteuid() == 0 and shutil.which("mount") is not None
    if not allowed or subprocess.run(mount, capture_output=True, check=False).returncode:
        pytest.skip("mounting a small disk needs root and a machine that allows it")
    yield place
    subprocess.run(["umount", str(place)], check=True)


@pytest.mark.real
@pytest.mark.certifies(48)
def test_a_full_disk_loses_nothing_and_ends_when_there_is_room(small_disk: Path) -> None:
    """Another program fills the disk while the server runs."""

    async def play() -> None:
        async with serving(small_disk / "broker") as real:
            client = real.client()
            await client.start()
            await client.ensure(box())
            ballast = small_disk / "ballast"
            ballast.write_bytes(bytes(28 * MIB))
            stored = 0
            with pytest.raises(Unavailable):
                for number in range(400):
                    body = b"%08d" % number + bytes(65536)
                    await client.publish(box().topic, body, message_id=f"m{number}")
                    stored += 1
            assert stored > 50, "it was full before anything was sent"
            first = real.server.pid
            ballast.unlink()

            async def works_again() -> bool:
                try:
                    await client.publish(box().topic, b"after", message_id="after")
                except Unavailable:
                    return False
                return True

            await eventually(works_again, 60.0)
            assert real.server.pid != first
            seen: list[bytes] = []
            attachment = await client.attach(box(), 1)
            while taken := list(await client.fetch(attachment, 100, 1 if b"after" in seen else 10)):
                seen += [delivery.body[:8] for delivery in taken]
                await client.settle(done(taken))
            kept = [b"%08d" % number for number in range(stored)]
            # Unavailable means that the effect is unknown, so the refused message may be stored.
            assert seen in ([*kept, b"after"], [*kept, b"%08d" % stored, b"after"])
            await client.stop()

    asyncio.run(play())


@pytest.mark.long
@pytest.mark.certifies(48, 284)
def test_an_owner_that_settles_on_a_full_disk_loses_nothing(small_disk: Path) -> None:
    """A deletion needs room too. The owner stays attached while its server is restarted."""
    mail = [f"{number:03}" for number in range(200)]

    async def play() -> None:
        async with serving(small_disk / "broker") as real, started(real.client()) as client:
            await client.ensure(box())
            await publish_all(client, box(), mail)
            attachment = await client.attach(box(), 1)
            running, *taken = await client.fetch(attachment, 100, 5.0)
            with pytest.raises(OSError, match="No space"):
                (small_disk / "ballast").write_bytes(bytes(40 * MIB))
            client.say(done(taken))
            with pytest.raises(Unavailable):
                await client.publish(box().topic, bytes(MIB), message_id="refused")
            (small_disk / "ballast").unlink()
            await publish_all(client, box(), ["after"])
            assert await work(client, attachment, 101, 30.0) == [*mail[100:], "after"]
            assert (await client.peek(box(), 1))[0].position == running.position
            client.say(done([running]))
            await emptied(client, box().topic, 30.0)

    asyncio.run(play())
