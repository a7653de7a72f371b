"""When a check runs again, and how long it may hold up others. No git."""

import asyncio
from datetime import timedelta

import pytest
from msgspec.structs import replace

from actors.system import run_virtual
from crewlet.features.landing.checks.machine import retries
from crewlet.features.landing.checks.machine.landing import NEVER
from crewlet.features.landing.checks.machine.verdict import CheckNote, CheckResult
from crewlet.features.landing.checks.merging.base_lock import BaseLock
from tests.guards.merging.rows import FAILED

PASSED = CheckResult(verdict="passed", head="h", text="", base="b", settings="s", at=NEVER)


@pytest.mark.certifies(954)
@pytest.mark.parametrize(
    "change",
    [
        {"head": "other"},
        {"base": "other"},
        {"settings": "other"},
        {"verdict": "failed"},
        {"at": NEVER - timedelta(hours=2)},
        {"at": None},
    ],
    ids=["head", "base", "settings", "verdict", "age", "release"],
)
def test_a_pass_holds_for_a_day_while_nothing_has_changed(change):
    now = NEVER + timedelta(hours=23)
    assert retries.is_pass_still_valid(PASSED, "h", "b", "s", now)
    assert not retries.is_pass_still_valid(replace(PASSED, **change), "h", "b", "s", now)


@pytest.mark.certifies(841)
@pytest.mark.parametrize(
    ("earlier", "base", "goes_back"), [(9, "new", True), (10, "new", False), (1, "0", False)]
)
def test_ten_new_conflicts_use_no_retry(earlier, base, goes_back):
    note = CheckNote(sent_back=earlier + 2, conflicts=[*map(str, range(earlier))])
    conflict = replace(PASSED, verdict="failed", reason="conflict", base=base)
    assert retries.goes_back_to_agent(conflict, None, note, retries=2) is goes_back


@pytest.mark.certifies(955)
def test_only_a_failure_that_may_pass_gets_a_second_try():
    failed = replace(PASSED, verdict="failed", reason="check")
    assert retries.needs_second_try(failed, None)
    assert not retries.needs_second_try(failed, failed)
    assert not retries.needs_second_try(replace(failed, timed_out=True), None)
    assert not retries.needs_second_try(replace(failed, reason="conflict"), None)


@pytest.mark.certifies(956)
def test_a_check_that_hangs_in_the_queue_lets_the_next_go_first():
    base = BaseLock()

    async def began(takes_s):
        start = asyncio.get_running_loop().time()
        async with base.held("branch", usual_s=10):
            waited_s = asyncio.get_running_loop().time() - start
            await asyncio.sleep(takes_s)
        return round(waited_s)

    async def main():
        assert await asyncio.gather(began(1800), began(10), began(10)) == [0, 60, 70]

    run_virtual(main)


@pytest.mark.parametrize(("tries", "minutes"), [(0, 1), (1, 4), (2, 10)])
def test_a_setup_that_fails_on_the_base_is_tried_again_after_a_growing_wait(tries, minutes):
    failure = replace(FAILED.check, at=NEVER + timedelta(days=1))
    row = replace(FAILED, work=replace(FAILED.work, check=failure), fixer="node", rechecks=tries)
    due = failure.at + timedelta(minutes=minutes)
    assert retries.is_setup_due(row, due)
    assert not retries.is_setup_due(row, due - timedelta(seconds=1))
    for other in ({"fixer": "person"}, {"state": "withdrawn"}):
        assert not retries.is_setup_due(replace(row, **other), due)
