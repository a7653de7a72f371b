"""A node follows pull requests on GitHub's double, in virtual time. Their commits have passed."""

from asyncio import sleep

import httpx2
import pytest

from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import Item, Landing
from crewlet.features.landing.checks.machine.pull import Comparison, Pull
from crewlet.features.landing.checks.machine.transitions import timestamped
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.checks.merging.merger import settings_of
from crewlet.features.landing.checks.storage.landings import LandingStore
from tests.features.landing.forge.github import BOT, PERMISSIONS
from tests.features.landing.forge.scene import played
from tests.features.work.wakes.scene import seat


async def submit(scene, number=1, handle="dev", **more):
    """Store the row that a turn leaves."""
    await scene.new(by=seat(handle), assignee=handle, state="review", wait_s=0)
    item = await scene.item(f"ENG-{number}")
    spec = scene.company.workspaces[handle]
    branch = f"crewlet/{handle}/eng-{number}"
    tips = {"head": scene.forge.server.git.tip(branch), "base": scene.forge.server.git.tip("main")}
    now = scene.host.clock.now()
    check = CheckResult(
        verdict="passed", text="Passed.", settings=settings_of(spec), at=now, **tips
    )
    row = Landing(
        repo=spec.repo,
        work=Work(seat=handle, branch=branch, head=check.head, check=check),
        state="submitted",
        base="main",
        items=(Item(item.key, item.id, "done"),),
        pull=Pull(merge="auto", compared=Comparison(**tips)),
        **more,
    )
    scene.forge.protect(approvals=1)
    scene.forge.server.run_workflow(check.head, "success")
    controller = scene.host.find(LandingControllers).latest(handle)
    await controller.store.write(None, timestamped(row, scene.host.clock.now()), 0)
    await controller.load()


def rows(scene):
    return list(scene.host.find(LandingControllers).latest("dev").landings.values())


@pytest.mark.long
@pytest.mark.certifies(1049)
def test_twenty_quiet_pull_requests_cost_few_requests():
    async def story(scene, forge):
        forge.server.lacks.add("Checks")
        for number in range(1, 21):
            await submit(scene, number)
        counted = []
        for _ in range(2):
            await sleep(3600)
            counted.append(forge.server.counted.pop("fixer"))
        print(f"counted requests in the hour of the openings, and in the next: {counted}")
        assert ["needs an approval" in row.waits_for for row in rows(scene)] == [True] * 20
        assert max(counted) <= 500
        assert scene.asked() == []

    played(story)


@pytest.mark.certifies(1044)
def test_a_rate_limit_is_shown_and_waited_out():
    sent = []

    def limit(request, send):
        sent.append(request)
        return httpx2.Response(429, headers={"retry-after": "300"})

    async def story(scene, forge):
        forge.fault = limit
        await submit(scene)
        await sleep(200)
        assert "limits the rate of requests until" in rows(scene)[0].waits_for
        assert len(sent) == 1
        forge.fault = None
        await sleep(200)
        assert len(forge.pulls()) == 1

    played(story)


def losing_one_opening(forge, lost, *, arrives):
    def lose(request, send):
        if request.method != "POST":
            return send(request)
        forge.fault = None
        lost.append(send(request) if arrives else request)
        raise httpx2.ReadError("lost")

    return lose


@pytest.mark.certifies(1045)
def test_a_pull_request_that_was_closed_before_the_node_knew_it_is_not_opened_again():
    async def story(scene, forge):
        forge.fault = losing_one_opening(forge, [], arrives=True)
        await submit(scene)
        await sleep(30)
        forge.edit_issue("ada", 1, state="closed")
        await sleep(200)
        assert len(forge.pulls()) == 1
        assert (await scene.item()).state == "dropped"

    played(story)


@pytest.mark.parametrize("account", ["fixer", BOT])
def test_a_persons_description_stays_after_a_lost_opening(account, monkeypatch):
    monkeypatch.setitem(PERMISSIONS, BOT, "write")

    async def story(scene, forge):
        forge.fault = losing_one_opening(forge, [], arrives=True)
        await submit(scene)
        await sleep(30)
        forge.edit_issue("ada", 1, body="My own words")
        await sleep(200)
        assert [row.pull.number for row in rows(scene)] == [1]
        assert forge.pull(1)["body"] == "My own words"

    played(story, account)


@pytest.mark.certifies(1045)
def test_the_twin_of_a_late_request_is_closed():
    async def story(scene, forge):
        lost = []
        forge.fault = losing_one_opening(forge, lost, arrives=False)
        await submit(scene)
        await sleep(110)
        assert forge.pulls() == []
        await sleep(90)
        forge.server.issues[1]["state"] = "closed"  # so that the double accepts it, as Gitea can
        forge.send(lost[0])
        forge.server.issues[1]["state"] = "open"
        await sleep(70)
        assert [one["state"] for one in forge.pulls()] == ["open", "closed"]

    played(story)


@pytest.mark.certifies(1045)
def test_another_node_adopts_the_pull_request_and_closes_it_with_its_item():
    async def story(scene, forge):
        forge.fault = losing_one_opening(forge, [], arrives=True)
        await submit(scene)
        await sleep(10)
        await scene.crash("n2")
        await sleep(240)
        assert [row.pull.number for row in rows(scene)] == [1]
        await scene.set(state="dropped", wait_s=70)
        assert [one["state"] for one in forge.pulls()] == ["closed"]

    played(story)


OPS = """\
  - name: Ops
    workspace: {repo: "https://git.invalid/acme/app.git", token: "${T}", forge: github, check: x}
"""


@pytest.mark.certifies(1400, 1401)
def test_seats_on_two_nodes_share_one_queue():
    async def waits(scene):
        return {row.seat: row.waits_for for row in await LandingStore(scene.host.store).open()}

    async def story(scene, forge):
        forge.server._merge_state = lambda number: "unknown"
        for number, handle in enumerate(("dev", "ops"), 1):
            await submit(scene, number, handle)
            await sleep(20)
            forge.approve("reviewer", number)
        await sleep(100)
        await scene.start("n2")
        await sleep(200)
        assert {scene.host.fleet.owner_of(one) for one in ("dev", "ops")} == {"n1", "n2"}
        assert (await waits(scene))["ops"] == "its turn in the queue for main"
        forge.request_changes("reviewer", 1, "No")
        await sleep(130)
        assert (await waits(scene))["ops"] == "the forge to test its merge"

    played(story, more=OPS)
