"""Which results of CI count, and what a wait names, on GitHub's double in virtual time."""

from asyncio import gather, get_running_loop, sleep

import httpx2
import pytest

from actors.system import LoopClock, run_virtual
from crewlet.company.sections.forge import address_of
from crewlet.features.landing.checks.machine.landing import Ask, Wake
from crewlet.features.landing.checks.machine.pull import Job
from crewlet.features.landing.forge.vendors import results
from crewlet.features.landing.forge.vendors.api import Memory
from crewlet.features.landing.forge.vendors.connection import connect
from tests.features.landing.forge.actions import ALLOWED, NO_MINUTES, Event, Workflow
from tests.features.landing.forge.github import TOKENS
from tests.features.landing.forge.scene import VirtualRig, played
from tests.features.landing.forge.test_following import rows, submit
from tests.features.landing.forge.test_rules import APPROVAL, CANCELLED, Story


def with_client(act, vendor="github"):
    async def main():
        rig = VirtualRig()
        address = address_of(vendor, f"{rig.url}/acme/app")
        clock = LoopClock(get_running_loop())
        async with connect(address, TOKENS["fixer"], clock, Memory(), rig.transport) as client:
            await act(rig, client)

    run_virtual(main)


@pytest.mark.certifies(1403, 1404)
@pytest.mark.parametrize(
    ("runs", "troubles"),
    [
        pytest.param([{"test": "failure"}, {"test": "skipped"}], ["red"], id="skipped"),
        pytest.param(
            [{"gate": "success", "test (1)": "failure"}, {"gate": "success", "test": "skipped"}],
            ["red"],
            id="only a gate ran",
        ),
        pytest.param([{"test": "cancelled"}, {"test": "skipped"}], ["cancelled"], id="never ran"),
        pytest.param([{"test": "failure"}, {"test": NO_MINUTES}], ["cancelled", "red"], id="both"),
        pytest.param([{"test": "failure"}, {"test": "success", "ship": "skipped"}], [], id="again"),
        pytest.param([{"test": "skipped"}], [], id="alone"),
        pytest.param([{"test": NO_MINUTES}], ["cancelled"], id="no minutes"),
        pytest.param([{"test": "success", "beta": ALLOWED}], ["optional"], id="allowed"),
    ],
)
def test_what_the_runs_of_a_workflow_come_to(runs, troubles):
    async def act(rig, client):
        for jobs in runs:
            rig.server.actions.start(Workflow(lambda _, jobs=jobs: jobs), Event("edited", 1, "a"))
        found = await client.jobs("a")
        assert found
        assert [job.state for job in found if job.state != "green"] == troubles

    with_client(act)


@pytest.mark.certifies(1404)
@pytest.mark.parametrize(
    ("said", "state"),
    [
        ("Git author Dev must have access to the project on Vercel", "cancelled"),
        ("Deployment was blocked", "cancelled"),
        ("Has been cancelled", "cancelled"),
        ("Canceled after 1m4s", "cancelled"),
        ("Cancelled after 12s", "cancelled"),
        ("Pipeline was canceled", "cancelled"),
        ("Build #12 canceled by Ada", "cancelled"),
        ("Failing after 1m4s", "red"),
        ("2 jobs cancelled, 1 failed", "red"),
        ("Deployment has failed", "red"),
        ("test_order: expected 'Has been cancelled'", "red"),
    ],
)
def test_a_status_of_a_job_that_never_ran_is_not_red(said, state):
    async def act(rig, client):
        rig.status("a", "failure", said)
        assert [job.state for job in await client.jobs("a")] == [state]

    with_client(act)


@pytest.mark.certifies(1404)
@pytest.mark.parametrize(
    ("facts", "named"),
    [
        ({"jobs": (Job(name="CI / beta", state="optional"),)}, "CI / beta"),
        ({"found": {"mergeability": "unstable"}, "minutes": 15}, "the token cannot read"),
    ],
)
def test_a_red_check_that_github_does_not_enforce_can_be_waived(facts, named):
    story = Story()
    story.answer()
    assert story.read(4, **facts) == ""
    assert named in story.landing.check.text
    story.answer()
    assert story.read(**facts) == "merge"
    assert (story.count(Ask), story.count(Wake)) == (1, 0)


@pytest.mark.certifies(1403)
def test_a_run_that_was_cancelled_before_it_had_jobs_is_not_replaced():
    async def act(rig, client):
        for jobs in ({"test": "cancelled"}, {"gate": "success", "test": "skipped"}):
            rig.server.actions.start(Workflow(lambda _, jobs=jobs: jobs), Event("edited", 1, "a"))
        rig.server.actions.finish_due()
        rig.server.jobs[rig.server.runs["a"][0]["id"]] = []
        assert [job.state for job in await client.jobs("a")] == ["green", "cancelled"]

    with_client(act)


@pytest.mark.certifies(1403)
def test_a_skipped_job_of_gitea_does_not_end_another_run():
    posts = enumerate([("pending", "/1"), ("pending", "/2"), ("skipped", "/2")])
    statuses = [{"id": id, "status": state, "target_url": run} for id, (state, run) in posts]
    assert results.before_skip(statuses[2], statuses) == statuses[0]
    assert results.before_skip(statuses[2], statuses[1:]) == statuses[2]


def test_an_approval_after_an_expired_request_asks_about_ci_once_more():
    story = Story()
    story.read(jobs=(CANCELLED,))
    for _ in range(2):
        story.answer("expired")
        story.read(jobs=(CANCELLED,), reviews=(APPROVAL,))
        assert story.count(Ask) == 2


@pytest.mark.certifies(1049)
def test_twenty_reads_of_the_base_at_once_count_as_one():
    async def act(rig, client):
        async def slowly(request):
            await sleep(0.1)
            return rig.send(request)

        rig.transport.handler = slowly
        await gather(*(client.tip("main") for _ in range(20)))
        assert rig.server.counted["fixer"] == 1

    with_client(act)


def test_a_slow_merge_is_waited_for():
    async def slowly(request):
        await sleep(120 if request.method == "POST" else 0)
        return httpx2.Response(200, json={})

    async def act(rig, client):
        rig.transport.handler = slowly
        assert (await client.merge(Story().found(), "Title", "")).outcome == "merged"

    with_client(act, "gitea")


@pytest.mark.certifies(1406)
@pytest.mark.parametrize(("failure", "said"), [("", "removed from"), ("A rule failed", "A rule")])
def test_leaving_githubs_merge_queue_is_told_at_once(failure, said):
    async def story(scene, forge):
        forge.server.rules = [{"type": "merge_queue"}]
        forge.server.queue_failure = failure
        await submit(scene)
        await sleep(30)
        forge.approve("reviewer", 1)
        await sleep(130)
        if not failure:
            assert rows(scene)[0].is_under_way
            forge.server.dequeue(1)
        await sleep(130)
        assert said in rows(scene)[0].waits_for
        assert not rows(scene)[0].is_under_way
        assert forge.writes.count("PUT pulls/1/merge-async") == 1

    played(story)


@pytest.mark.certifies(1406)
def test_a_wait_names_the_rule_that_blocks():
    async def story(scene, forge):
        forge.server.rules = [{"type": "required_signatures"}]
        await submit(scene)
        await sleep(130)
        assert rows(scene)[0].waits_for.endswith("needs signed commits")

    played(story)
