"""A real `crewlet up` whose event loop is blocked for longer than the lease TTL."""

from pathlib import Path

import pytest

from actors.watchdog import STALLED_EXIT_CODE
from tests.end_to_end.commands import node_file
from tests.end_to_end.harness import Company, until

pytestmark = pytest.mark.real

COMPANY = """
name: Company T
handler: {python: "stalling:work", timeout_s: 60}
roles:
  - {name: Dev, handle: dev}
"""

WORK = """
import time

async def work(turn):
    if turn.attempt == 1:
        time.sleep(60)  # in the loop, where nothing may wait
    return "done"
"""

LEASE = "lease: {ttl_s: 4, renew_s: 1, margin_s: 0.5}\n"


@pytest.mark.certifies(272)
def test_a_handler_that_blocks_the_loop_ends_its_node_and_its_mail_is_worked(
    tmp_path: Path,
) -> None:
    (tmp_path / "stalling.py").write_text(WORK)
    company = Company(tmp_path, COMPANY)
    lease = node_file(company, LEASE)
    node = company.start(*lease)
    try:
        node.send("dev", "hello")
        until(lambda: node.process.poll() is not None, 30.0, why="its watchdog ends it")
        assert node.process.returncode == STALLED_EXIT_CODE == 75
        assert "stood still" in company.log.read_text()
        node = company.start(*lease)
        rows = until(lambda: node.events("agent_turn_completed"), 30.0, why="it is worked")
        assert [row["outcome"] for row in rows] == ["ack"]
    finally:
        node.end()


@pytest.mark.long
@pytest.mark.field("D7")
def test_mail_that_waits_at_the_start_and_blocks_the_loop_ends_the_node(tmp_path: Path) -> None:
    (tmp_path / "stalling.py").write_text(WORK)
    company = Company(tmp_path, COMPANY)
    lease = node_file(company, LEASE)
    with company.running(*lease) as node:
        node.call("seat.hold", handle="dev", reason="until the restart")
        node.send("dev", "hello")
    node = company.start(*lease, wait=False)
    try:
        assert node.process.wait(30) == STALLED_EXIT_CODE
    finally:
        node.end()
