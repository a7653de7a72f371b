"""How a person's command gets from the mailbox of a paused seat to the work that waits."""

from asyncio import sleep
from datetime import timedelta

import pytest
from msgspec.structs import replace

from actors.delivery import MAX_BATCH
from crewlet.errors import StoreUnavailable
from crewlet.features.approvals.answers import decide
from crewlet.features.landing.checks.consent import comments
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import IllegalInput
from tests.features.landing.checks.test_controller import controller_of, in_shop, offer, say
from tests.features.work.wakes.scene import ADA, ROOT


async def after(team, row, text, by=ADA):
    await sleep(2)
    await team.comment(text, by=by, wait_s=6)
    await comments.apply_from_mailbox(controller_of(team))
    await sleep(1)
    return await controller_of(team).apply(row)


def test_refused_work_is_merged_only_by_an_approvers_go_ahead():
    async def test(team):
        row = await after(team, await offer(team), "crewlet refuse")
        assert row.state == "declined"
        assert not (await after(team, row, "crewlet approve", ROOT)).approval
        assert not (await after(team, row, "yes")).approval
        assert (await after(team, row, "crewlet approve")).approved_by == "ada"

    in_shop(test)


@pytest.mark.certifies(2564)
def test_a_go_ahead_is_found_behind_more_than_a_batch_of_other_messages():
    async def test(team):
        row = await offer(team)
        for number in range(MAX_BATCH):
            await team.first.ask("send", handle="dev", text=f"Task {number}")
        assert (await after(team, row, "crewlet approve")).approved_by == "ada"

    in_shop(test)


def test_a_go_ahead_that_may_mean_two_branches_merges_neither():
    async def test(team):
        row = await offer(team)
        await say(team, row, "no")
        controller = controller_of(team)
        other = replace(row, work=replace(row.work, branch="other"), state="declined", request="")
        await controller.store.write(None, other, 0)
        await controller.load()
        assert not (await after(team, row, "crewlet approve")).approval
        assert not (await controller.apply(other)).approval

    in_shop(test)


@pytest.mark.parametrize("write", ["row", "verdict", "ledger"])
def test_a_no_is_not_lost_if_one_of_its_writes_fails(write, monkeypatch):
    owner, name = {
        "row": (LandingController, "_write"),
        "verdict": (comments, "decide"),
        "ledger": (comments, "_mark_handled"),
    }[write]

    async def down(*_):
        raise StoreUnavailable("down")

    async def test(team):
        row = await offer(team)
        await sleep(2)
        await team.comment("crewlet refuse", by=ADA, wait_s=0.1)
        with monkeypatch.context() as patch, pytest.raises(StoreUnavailable):
            patch.setattr("crewlet.features.approvals.answers.MIN_WAIT_IN_MAILBOX", timedelta(0))
            patch.setattr(owner, name, down)
            await comments.apply_from_mailbox(controller_of(team))
        await team.first.ask("seat.resume", handle="dev")
        await sleep(5)
        row = await controller_of(team).apply(row)
        assert (row.state, [one.effect for one in row.handled_comments]) == ("declined", ["no"])
        assert await team.first.ask("inbox.peek", handle="dev") == []

    in_shop(test)


def test_a_yes_does_not_count_once_its_request_has_expired():
    async def test(team):
        row, runs = await offer(team), controller_of(team).host.runs
        run = await runs.get("dev", row.request)
        with pytest.raises(IllegalInput, match="expired"):
            await decide(runs, run, Verdict(answer="yes", by="ada", at=run.request.expires_at))

    in_shop(test)


@pytest.mark.certifies(2550)
def test_a_refusal_in_a_comment_needs_no_request_and_keeps_its_reason():
    async def test(team):
        row = await after(team, await offer(team), "crewlet refuse")
        row = await after(team, row, 'crewlet refuse ENG-1 "Add VAT"')
        assert (row.state, row.send_backs, row.stopped_by) == ("pushed", 1, "ada")
        assert (await team.item("ENG-1")).comments[-1].text.endswith("back:\n\n> Add VAT")

    in_shop(test)
