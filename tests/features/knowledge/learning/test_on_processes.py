"""Real nodes: one is killed while it reflects, and one opens the notes of release 0.2.0."""

import json
import subprocess
import sys

import pytest

from tests.doubles import Vendor
from tests.end_to_end.commands import node_file
from tests.end_to_end.harness import Company, until
from tests.released.checkout import RELEASE_WITH_AGENTS, checkout, environment

from .school import calls, text_of

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]

COMPANY = """
name: Company T
models:
  main: {openai: main, base_url: "URL/v1"}
  small: {openai: small, base_url: "URL/v1"}
handler: {agent: {models: [main]}}
roles: [{name: Dev}]
"""
LEASE = "lease: {ttl_s: 2, renew_s: 0.4, margin_s: 0.3}\n"
LESSON = json.dumps({"lesson": {"key": "k", "text": "Use main.", "quote": "always use main"}})


def dying_at(failpoint):
    return {"CREWLET_TEST_BUILD": "1", "CREWLET_FAILPOINT": f"{failpoint}=kill"}


@pytest.mark.parametrize(
    ("failpoint", "requests"), [("memory_after_episode:2", 0), ("memory_after_request:1", 1)]
)
def test_a_kill_during_reflection_leaves_one_episode_and_pays_at_most_once(
    tmp_path, failpoint, requests
):
    with Vendor(lambda asked: LESSON if asked.model == "small" else "Done.").serving() as vendor:
        text = COMPANY.replace("URL", vendor.url)
        company = Company(tmp_path, text + "auxiliary_model: small\nlearning: {reflect: true}")
        settings = node_file(company, LEASE)
        node = company.start(*settings, env=dying_at(failpoint))
        try:
            node.call("send", handle="dev", text="push it", conversation="c")
            until(lambda: node.call("seat.episodes", handle="dev"))
            node.call("send", handle="dev", text="no, always use main", conversation="c")
            assert node.process.wait(60) == -9
        finally:
            node.end()
        with company.running(*settings) as node:
            (done,) = until(lambda: node.events("reflection_completed"), 90)
            assert done["skipped"] == "duplicate"
            assert len(node.call("seat.episodes", handle="dev")) == 2
        assert [asked.model for asked in vendor.seen].count("small") == requests


def crewlet(company, *words):
    command = [sys.executable, "-m", "crewlet", *words, "--data", str(company.data), "-o", "json"]
    return json.loads(subprocess.run(command, check=True, capture_output=True).stdout)


def test_the_notes_of_a_released_data_folder_become_lessons_despite_a_kill(tmp_path):
    notes = {"day": "Release on Monday.", "tone": "Be brief."}
    remembers = calls(*(("remember", {"key": key, "text": text}) for key, text in notes.items()))
    released = environment(checkout(tmp_path / "code", RELEASE_WITH_AGENTS))
    with Vendor(remembers, "Done.").serving() as vendor:
        company = Company(tmp_path, COMPANY.replace("URL", vendor.url))
        settings = node_file(company, LEASE)
        node = company.start(*settings, env=released)
        try:
            node.send("dev", "note these")
            until(lambda: node.events("agent_turn_completed"))
            before = node.call("seat.memory", handle="dev")
            assert {row["key"]: row["text"] for row in before} == notes
            node.stop()
            node = company.start(*settings, env=dying_at("upgrade_after_step:1"), wait=False)
            assert node.process.wait(60) == -9
        finally:
            node.end()
        with company.running(*settings) as node:
            node.send("dev", "hello")
            until(lambda: "Be brief. (an old note)" in text_of(vendor.seen[-1]), 90)
            rows = crewlet(company, "lesson", "ls")
            assert {row["key"]: row["text"] for row in rows} == notes
            assert [(row["id"], row["source"]) for row in rows] == [
                ("dev/day", "unknown"),
                ("dev/tone", "unknown"),
            ]
            assert crewlet(company, "lesson", "show", "dev/day")["turn_id"] == before[0]["turn_id"]
            crewlet(company, "lesson", "add", "dev", "Release on Friday.", "--key", "day")
            (undone,) = crewlet(company, "lesson", "undo", "dev/day")
            assert undone["note"] == "active: Release on Monday."
