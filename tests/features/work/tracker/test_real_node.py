"""A real node is killed while a turn files an item."""

import json
import signal

import pytest

from tests.end_to_end.commands import crewlet, nats_server, node_file
from tests.end_to_end.harness import Company, until

pytestmark = pytest.mark.long

COMPANY = """
name: Company T
project: ENG
handler: {python: "filer:handle"}
roles:
  - {name: Dev}
"""

HANDLER = """
def handle(turn):
    if turn.text == "go":
        key = turn.work_blocking.create("Fix it")["key"]
        turn.work_blocking.comment(key, "filed")
"""


@pytest.mark.parametrize(
    "step", ["after_write_begun", "after_write_called", "after_write_recorded"]
)
@pytest.mark.certifies(561)
def test_a_turn_that_is_killed_after_filing_an_item_leaves_one(step, tmp_path):
    with nats_server(tmp_path / "server") as url:

        def start(name, failpoint=""):
            (tmp_path / name).mkdir()
            (tmp_path / name / "filer.py").write_text(HANDLER)
            company = Company(tmp_path / name, COMPANY)
            settings = (
                f"stream: {{type: nats, url: '{url}'}}\nnode: {{id: {name}}}\n"
                "lease: {ttl_s: 2, renew_s: 0.4, margin_s: 0.3}\n"
            )
            env = {"CREWLET_TEST_BUILD": "1", "CREWLET_FAILPOINT": failpoint}
            return company.start(*node_file(company, settings), env=env)

        first = start("n1", f"{step}:1=kill")
        try:
            crewlet(first.company.data, "send", "dev", "go")
            assert first.process.wait(60) == -signal.SIGKILL
        finally:
            first.kill()
        second = start("n2")
        try:

            def finished():
                run = crewlet(second.company.data, "work", "history", "-o", "json")
                changes = [(one["key"], one["field"]) for one in json.loads(run.stdout or "[]")]
                return changes if any(field == "comment" for _, field in changes) else None

            assert until(finished, 60) == [("ENG-1", "created"), ("ENG-1", "comment")]
        finally:
            second.end()
