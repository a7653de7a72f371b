"""The records of 0.3.1 become landings once, before any landing is used."""

from asyncio import sleep

import pytest
from msgspec.structs import replace

from actors.admin import Refused
from crewlet.agents.conversation.log_store import digest_of
from crewlet.features.landing.checks.consent.watch import LineageWatch
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.landing import Hold
from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.checks.upgrade.feature import _Conversion
from crewlet.features.landing.checks.upgrade.step import PENDING, WORK
from tests.features.landing.checks.exploration import finding, work
from tests.features.landing.checks.test_controller import controller_of, in_shop, offer, say, state
from tests.features.work.wakes.scene import ADA

PASSED = replace(work("1"), branch="crewlet/dev/eng-1", check=finding("passed", "1"))


async def convert(team, *records, is_pending=True):
    """Store the records for ENG-1, convert as at a start, and return the item's landings."""
    controller = controller_of(team)
    store = controller.host.store
    await WORK.put(store, digest_of(b"ENG-1"), list(records))
    if is_pending:
        await PENDING.put(store, "", True)
    await _Conversion(controller.host).run_once()
    return await controller.store.of_item((await team.item()).id)


async def file(team):
    await team.first.ask("seat.pause", handle="dev")
    await team.new(assignee="dev")


@pytest.mark.certifies(4275)
def test_a_recorded_branch_gets_its_landing_and_the_old_rows_go():
    async def test(team):
        await file(team)
        (landing,) = await convert(team, PASSED)
        assert (landing.state, landing.head, landing.keys) == ("passed", "1", ("ENG-1",))
        assert landing.made_for_item == (await team.item()).id
        store = controller_of(team).host.store
        assert not await WORK.keys(store) and not await PENDING.get(store, "")

    in_shop(test)


@pytest.mark.quick
@pytest.mark.certifies(4275)
def test_a_read_right_after_the_start_has_the_recorded_branch():
    async def test(team):
        await file(team)
        host = controller_of(team).host
        await WORK.put(host.store, digest_of(b"ENG-1"), [PASSED])
        await PENDING.put(host.store, "", True)
        host.find(LandingControllers).before_use = _Conversion(host).run_once
        (branch,) = await team.first.ask("workspace.branches", key="ENG-1")
        assert branch["branch"] == PASSED.branch

    in_shop(test)


@pytest.mark.certifies(4275)
def test_old_records_are_not_read_without_the_migration():
    async def test(team):
        await file(team)
        assert not await convert(team, PASSED, is_pending=False)

    in_shop(test)


@pytest.mark.certifies(4275)
def test_a_record_does_not_replace_a_landing():
    async def test(team):
        landing = await offer(team)
        (kept,) = await convert(team, replace(landing.work, head="0", check=None))
        assert (kept.state, kept.head, kept.request) == ("waiting", "1", landing.request)

    in_shop(test)


STOP = "Do not merge ENG-1"


async def as_left_by_0_11_0(team, monkeypatch, *, is_quoted):
    """Convert a landing whose request was opened after STOP was written on another item."""
    controller = controller_of(team)
    monkeypatch.setattr(LineageWatch, "refresh_request", lambda *_, **__: sleep(0))
    landing = await offer(team)
    await team.new(by=ADA, assignee="ada", body=STOP)
    consent = await read_consent(controller.host, landing, exact=True) if is_quoted else Consent()
    await controller.apply(landing, inputs.Held(Hold("check", "its check")))
    passed = inputs.Passed(finding("passed", "1"), "ask", in_turn=True, consent=consent)
    await controller.apply(landing, passed)
    stored, revision = await controller.store.read(landing.id)
    old = replace(stored, quoted_objections=None, act_shown_at={})
    await controller.store.write(stored, old, revision)
    (landing,) = await convert(team)
    return landing


@pytest.mark.certifies(3514)
def test_an_old_request_does_not_cover_an_earlier_act_that_it_has_not_quoted(monkeypatch):
    async def test(team):
        landing = await as_left_by_0_11_0(team, monkeypatch, is_quoted=False)
        with pytest.raises(Refused, match=STOP):
            await say(team, landing, "yes")
        assert await state(team) == "waiting"

    in_shop(test)


@pytest.mark.certifies(3514)
def test_an_old_request_covers_what_it_has_quoted(monkeypatch):
    async def test(team):
        await say(team, await as_left_by_0_11_0(team, monkeypatch, is_quoted=True), "yes")
        assert await state(team) == "approved"

    in_shop(test)
