"""Which runs of GitHub's Actions are a commit's CI, and what reading them costs."""

from asyncio import sleep

import pytest

from tests.features.landing.forge.scene import played
from tests.features.landing.forge.test_ci import with_client
from tests.features.landing.forge.test_following import rows, submit
from tests.features.landing.forge.test_rules import CANCELLED, Story

REVIEW = "pull_request_review"
COPILOT = "dynamic/agents/copilot-pull-request-reviewer"
PASSED, FAILED = ("success", {"test": "success"}), ("failure", {"test": "failure"})
PARTLY = ("success", {"gate": "success", "test": "skipped"})
UNSTARTED = ("action_required", {})


@pytest.mark.certifies(1571)
@pytest.mark.parametrize(
    ("event", "path", "runs", "states"),
    [
        (REVIEW, "", [UNSTARTED], []),
        (f"{REVIEW}_comment", "", [("cancelled", {}), *[UNSTARTED] * 30], ["cancelled"]),
        (f"{REVIEW}_comment", "", [*[UNSTARTED] * 30, ("cancelled", {})], []),
        (REVIEW, "", [("skipped", {"test": "skipped"})], []),
        pytest.param(REVIEW, "", [FAILED, UNSTARTED], ["red"], id="tests after a review"),
        (REVIEW, "", [(None, {})], ["running"]),
        ("pull_request", "", [UNSTARTED], ["cancelled"]),
        ("dynamic", COPILOT, [PASSED], []),
        ("dynamic", COPILOT, [FAILED], []),
        ("dynamic", "dynamic/github-code-scanning/codeql", [FAILED], ["red"]),
        ("workflow_dispatch", "", [FAILED], ["red"]),
    ],
)
def test_only_a_run_that_can_test_the_commit_counts(event, path, runs, states):
    async def act(rig, client):
        for run in runs:
            rig.server.actions.record("a", event, *run, path=path)
        assert [job.state for job in await client.jobs("a")] == states

    with_client(act)


@pytest.mark.certifies(1571)
@pytest.mark.parametrize(("event", "wait"), [("dynamic", "an approval"), ("push", "CI to start")])
def test_githubs_own_run_on_the_base_makes_the_node_expect_no_ci(event, wait):
    async def story(scene, forge):
        server = forge.server
        await submit(scene)
        server.runs.clear()
        server.actions.record(server.git.tip("main"), event, *PASSED)
        check = {"name": "config", "status": "completed", "conclusion": "success"}
        server.checks[server.git.tip("main")].append({**check, "app": {"slug": "dependabot"}})
        await sleep(130)
        assert wait in rows(scene)[0].waits_for

    played(story)


@pytest.mark.certifies(1571)
def test_copilots_review_is_waited_for_and_leaves_no_wait_for_ci():
    async def story(scene, forge):
        await submit(scene)
        forge.server.runs.clear()
        run = forge.server.actions.record(rows(scene)[0].head, "dynamic", None, {}, path=COPILOT)
        await sleep(70)
        assert rows(scene)[0].waits_for == "CI"
        run |= {"status": "completed", "conclusion": "failure"}
        await sleep(130)
        assert "an approval" in rows(scene)[0].waits_for

    played(story)


@pytest.mark.certifies(1572)
@pytest.mark.parametrize("hours", [168, 999])
def test_reading_the_base_costs_the_same_at_any_age(hours):
    async def act(rig, client):
        rig.server.actions.record("a", "push", *FAILED)
        for _ in range(hours):
            rig.server.actions.record("a", "schedule", *PARTLY)
        assert sorted(job.state for job in await client.base_jobs("a")) == ["green", "red"]
        assert rig.reads.total() == 6

    with_client(act)


@pytest.mark.certifies(1403, 1572)
@pytest.mark.parametrize(
    ("first", "states"),
    [(PASSED, ["green"]), pytest.param(FAILED, ["green", "cancelled"], id="failed")],
)
def test_a_failure_among_the_unread_runs_needs_a_person(first, states):
    async def act(rig, client):
        for run in (first, *[PARTLY] * 40):
            rig.server.actions.record("a", "pull_request", *run)
        assert [job.state for job in await client.jobs("a")] == states
        assert rig.reads.total() == 13

    with_client(act)


def test_the_request_about_a_cancelled_job_names_a_time_out():
    story = Story()
    story.read(jobs=(CANCELLED,))
    assert "timed out" in story.landing.check.text
