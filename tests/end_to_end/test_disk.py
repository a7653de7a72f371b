"""A real node on a small disk that fills up or becomes read-only."""

import contextlib
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from tests.broker.test_full_disk import small_disk  # noqa: F401 - a fixture
from tests.end_to_end.harness import Company, Running, comment, until

pytestmark = pytest.mark.long


@pytest.fixture
def company(tmp_path: Path, small_disk: Path) -> Company:  # noqa: F811
    company = Company(tmp_path)
    company.data = small_disk / "data"
    return company


def ready(node: Running) -> int:
    try:
        with urllib.request.urlopen(f"{node.url}/ready", timeout=10) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code


def fill(company: Company) -> Path:
    ballast = company.data.parent / "ballast"
    with contextlib.suppress(OSError):
        ballast.write_bytes(bytes(64 * 2**20))
    return ballast


@pytest.mark.timeout(500)
@pytest.mark.field("D1")
def test_a_backlog_that_fills_the_disk_is_handled_and_frees_it(company: Company) -> None:
    with company.running() as node:
        node.call("seat.pause", handle="dev")
        accepted = 0
        text = "@octo-dev " + "x" * 60_000
        while (status := node.post("issue_comment", comment(accepted % 5 + 1, text))) == 202:
            accepted += 1
            assert accepted < 2000
        assert status == 503 and accepted > 100
        until(lambda: "broker_disk_low" in company.log.read_text())
        node.call("seat.resume", handle="dev")
        until(company.lines, 60)
        node.idle(120)
        until(lambda: ready(node) == 200, 300)  # the server compacts its files every two minutes
        assert node.post("issue_comment", comment(9, "@octo-dev again")) == 202
        assert "broker_disk_full" not in company.log.read_text()


@pytest.mark.field("D1")
def test_a_node_resumes_when_a_full_disk_is_freed(company: Company) -> None:
    with company.running() as node:
        node.call("seat.pause", handle="dev")
        node.send("dev", "queued")
        ballast = fill(company)
        assert (ready(node), node.post("issue_comment", comment(1, "@octo-dev"))) == (503, 503)
        until(lambda: "broker_disk_full" in company.log.read_text())
        assert "disk is full" in node.call("status")[0]["note"]
        ballast.unlink()
        until(lambda: ready(node) == 200)
        node.call("seat.resume", handle="dev")
        assert [row["text"] for row in until(company.lines, 40)] == ["queued"]


@pytest.mark.field("D2")
def test_a_start_on_a_full_disk_goes_on_when_there_is_space(company: Company) -> None:
    ballast = fill(company)
    node = company.start(wait=False)
    try:
        until(lambda: "broker_disk_full" in company.log.read_text())
        ballast.unlink()
        node.wait_until_up()
        assert node.post("issue_comment", comment(1, "@octo-dev " + "x" * 2**21)) == 202
        until(company.lines)
    finally:
        node.end()


@pytest.mark.field("D3")
def test_a_read_only_folder_ends_the_node_with_the_cause(company: Company) -> None:
    store = company.data / "stream"
    with company.running() as node:
        subprocess.run(["mount", "--bind", "-o", "ro", store, store], check=True)
        try:
            until(lambda: ready(node) == 503)
            assert str(store) in node.call("why", handle="dev")[0]["text"]
            assert node.process.wait(60) == 1
        finally:
            subprocess.run(["umount", "--lazy", store], check=True)
    said = [line for line in company.log.read_text().splitlines() if line.startswith("crewlet:")]
    assert str(store) in said[-1] and "Read-only file system" in said[-1]
