"""A person's latest word takes a pull request out of GitHub's own merge queue."""

from asyncio import sleep

import httpx2
import pytest

from crewlet.features.landing.checks.machine.snapshot_rules import head_of
from tests.features.landing.forge.scene import played
from tests.features.landing.forge.test_following import rows, submit

pytestmark = [pytest.mark.slow, pytest.mark.certifies(1408)]

WARNING = "is merged unless you take it out at"


async def queued(scene, forge):
    forge.server.rules = [{"type": "merge_queue"}]
    await submit(scene)
    await sleep(30)
    forge.approve("reviewer", 1)
    await sleep(130)
    assert forge.server.queue


async def decide(scene, text):
    head = rows(scene)[0].head
    await scene.first.ask("workspace.decide", handle="dev", of="ENG-1", commit=head, text=text)


@pytest.mark.parametrize("word", ["no", "send back", "comment", "dismissal", "veto", "paused"])
def test_a_later_word_takes_it_out(word):
    async def story(scene, forge):
        await queued(scene, forge)
        if word == "paused":
            await scene.first.ask("seat.pause", handle="dev")
        if word in ("no", "send back"):
            await decide(scene, "no" if word == "no" else "Name it quotient")
        elif word == "dismissal":
            forge.server.reviews[1][-1]["state"] = "DISMISSED"
        elif word == "veto":
            forge.request_changes("ada", 1, "")
        else:
            forge.comment("reviewer", 1, "Wait until Friday")
        await sleep(10 if word in ("no", "send back") else 130)
        assert forge.server.queue == []
        await sleep(200)
        assert forge.writes.count("PUT pulls/1/merge-async") == 1
        assert "merge queue" not in rows(scene)[0].waits_for
        assert WARNING not in str(await scene.said())

    played(story)


@pytest.mark.quick
def test_it_stays_without_a_word_and_returns_after_a_new_yes():
    async def story(scene, forge):
        await queued(scene, forge)
        forge.comment("triage", 1, "Do not merge")
        await sleep(200)
        assert forge.server.queue
        await decide(scene, "no")
        await sleep(70)
        assert forge.server.queue == []
        forge.comment("ada", 1, "crewlet approve")
        await sleep(200)
        assert forge.server.queue
        assert rows(scene)[0].is_under_way

    played(story)


@pytest.mark.parametrize("trouble", ["refusal", "outage"])
def test_the_person_is_told_once_if_that_fails_and_the_node_tries_again(trouble):
    def fail(request, send):
        if trouble == "outage":
            return httpx2.Response(503)
        if b"dequeuePullRequest" in request.content:
            return httpx2.Response(200, json={"errors": [{"message": "Not accessible"}]})
        return send(request)

    async def story(scene, forge):
        await queued(scene, forge)
        forge.fault = fail
        await decide(scene, "no")
        await sleep(200)
        assert str(await scene.said()).count(WARNING) == 1
        assert str(forge.comments(1)).count(WARNING) == (trouble == "refusal")
        forge.fault = None
        await sleep(70)
        assert forge.server.queue == []

    played(story)


def test_an_earlier_removal_is_not_taken_for_the_nodes_own():
    async def story(scene, forge):
        await queued(scene, forge)
        forge.server.dequeue(1)
        await decide(scene, "no")
        await sleep(200)
        assert "removed from the merge queue" in head_of(rows(scene)[0]).setback.why

    played(story)


@pytest.mark.parametrize("trouble", ["timeline", "request"])
def test_it_is_taken_out_whatever_its_history_says(trouble):
    def fail(request, send):
        return httpx2.Response(502) if request.url.path.endswith("/timeline") else send(request)

    async def story(scene, forge):
        await queued(scene, forge)
        if trouble == "timeline":
            forge.fault = fail
        else:  # and a person has added it by hand
            forge.server.queue_failure = "The queue is locked"
        await decide(scene, "no")
        await sleep(10)
        assert forge.server.queue == []

    played(story)


def test_a_request_that_has_left_no_trace_is_repeated_after_a_new_yes():
    def forget(request, send):
        is_result = "/merge-async/" in request.url.path
        return httpx2.Response(404, json={"message": "Not Found"}) if is_result else send(request)

    async def story(scene, forge):
        forge.fault = forget
        forge.server.queue_failure = "The queue is locked"
        await queued(scene, forge)
        forge.server.queue, forge.server.queue_failure = [], ""
        await decide(scene, "no")
        await sleep(70)
        forge.comment("ada", 1, "crewlet approve")
        await sleep(200)
        assert forge.server.queue

    played(story)
