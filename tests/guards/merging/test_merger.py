"""What reaches the base when something changes between the check and the push."""

import asyncio
from contextlib import suppress
from functools import partial

import pytest
from msgspec.structs import replace

from actors.fleet.lease import Fenced
from crewlet.agents.workspaces.git import GitFailed
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.machine.landing import Move, SetState
from crewlet.features.landing.checks.machine.transitions import with_check
from crewlet.features.landing.checks.merging.merger import settings_of
from tests.features.landing.checks.exploration import HOLD, having, work
from tests.guards.merging.rows import (
    APPROVED,
    BY_REVIEW,
    DECLINED,
    DONE,
    FAILED,
    FAILURE,
    HELD,
    PASS,
    PUSHED,
    SECOND,
    UNCLAIMED,
    WAITING,
    YES,
    at,
    expect,
    remark,
)
from tests.guards.merging.world import CHECK_S, SPEC, World
from tests.guards.virtual import now, virtual

CLAIMED = replace(APPROVED, approval=None)


@pytest.fixture
def world(monkeypatch):
    return partial(World, monkeypatch)


@pytest.fixture
def attempt(world):
    return lambda row, **facts: world(row, **facts).attempt()


@virtual
async def test_the_base_gets_the_very_commit_that_passed(attempt):
    done = await attempt(PUSHED, in_turn=True, notice="Deployed")
    assert (done.base, done.checks, done.start, done.verdict) == ("m+a", 1, "m", done.landing.check)
    assert done.steps.count("fetch") == 2
    assert done.reports == ["runs the check `make test`"]
    expect(done.landing, state="merged", check__seconds=CHECK_S, check__merge="m+a")
    assert done.verdict.text.endswith("The repository said: Deployed")

    done = await attempt(APPROVED, head="unseen")
    assert (done.base, done.commit) == ("m+a+yes", ["commit-tree", "-p", "m", "-p", "a", "-m"])
    assert done.verdict.text == "Checked. Merged into main as m+a+yes."
    assert done.message.endswith("Approved-by: ada")


@virtual
async def test_the_merge_commit_names_only_its_own_work(attempt):
    for row, facts, subject in [
        (replace(PUSHED, items=(DONE, SECOND)), {}, "ENG-1: Fix it"),
        (UNCLAIMED, {}, "ENG-1: Fix it"),
        (PUSHED, {"missing": ["ENG-1"]}, PUSHED.branch),
        (PUSHED, {"spec": replace(SPEC, forge="gitea")}, f"main into {PUSHED.branch}"),
    ]:
        message = (await attempt(row, in_turn=True, **facts)).message
        assert message.splitlines()[0] == f"Merge {subject}" and "Approved" not in message


@virtual
async def test_what_happens_during_the_last_check_stops_the_merge(world):
    for row, change, state in [
        (APPROVED, {"found": FAILURE}, "approved"),
        (APPROVED, {"lost": ("ENG-1",)}, "withdrawn"),
        (APPROVED, {"consent": having(remark(101))}, "waiting"),
        (CLAIMED, {"landing": APPROVED, "consent": having(remark(101))}, "waiting"),
        (APPROVED, {"moves": [Move("ENG-1", "bob", at(101))]}, "passed"),
        (APPROVED, {"landing": DECLINED}, "declined"),
        (APPROVED, {"head": ""}, "waiting"),
        (replace(APPROVED, work=work("a")), {"head": ""}, "waiting"),
        (APPROVED, {"spec": replace(SPEC, merge="off")}, "passed"),
        (APPROVED, {"spec": replace(SPEC, forge="gitea")}, "submitted"),
        (APPROVED, {"spec": replace(SPEC, repo="other")}, "approved"),
        (APPROVED, {"spec": replace(SPEC, check="")}, "approved"),
        (CLAIMED, {"spec": replace(SPEC, reviewer="lead")}, "reviewing"),
        (CLAIMED, {"hold": HOLD}, "held"),
        (CLAIMED, {"doubt": "Odd."}, "waiting"),
        (CLAIMED, {"is_paused": True}, "held"),
    ]:
        one = world(row, during={"check": [change]})
        with suppress(Stale):
            assert (await one.attempt()).verdict.verdict == one.found.verdict
        assert (one.base, one.landing.state) == ("m", state), change


@virtual
async def test_a_stopped_turn_and_a_former_owner_push_nothing(world):
    for step in ("confirm", "fence"):
        one = world(APPROVED, during={step: [Fenced("gone")]})
        with pytest.raises(Fenced):
            await one.attempt()
        assert (one.base, one.landing.state) == ("m", "approved")


@virtual
async def test_a_new_base_or_command_needs_a_new_check(attempt):
    done = await attempt(CLAIMED, during={"push": [{"base": "n"}]})
    assert (done.base, done.checks) == ("n+a", 2)
    done = await attempt(CLAIMED, during={"check": [{"spec": replace(SPEC, check="tox")}]})
    assert (done.base, done.command) == ("m+a", "tox")
    done = await attempt(CLAIMED, during={"check": [{"base": "n"}, {"found": FAILURE}]})
    assert (done.base, done.verdict.verdict) == ("n", "failed")


@virtual
async def test_a_pass_is_reused_only_if_this_node_has_its_commit(attempt):
    found = replace(PASS, base="m", tested="m+a", settings=settings_of(SPEC), at=at(now()))
    assert (await attempt(with_check(APPROVED, found))).checks == 0
    assert (await attempt(with_check(APPROVED, found), missing=["m+a"])).checks == 1


@virtual
async def test_a_merge_that_cannot_be_pushed_goes_to_a_person(attempt):
    for facts, why in [
        ({"during": {"push": [GitFailed("protected\nTo app\n! rejected")]}}, "refused (protected)"),
        ({"during": {"push": [{"base": one} for one in "nop"]}}, "moved during each of 3"),
        ({"base": ""}, "refused"),
    ]:
        done = await attempt(APPROVED, **facts)
        assert done.landing.state == "waiting" and why in done.verdict.text and all(done.commit)


@virtual
async def test_work_that_the_base_has_is_not_merged_again(attempt):
    done = await attempt(CLAIMED, during={"answer": [GitFailed("hung up")]})
    assert (done.base, done.landing.state, done.verdict.merge) == ("m+a", "merged", "m+a")
    done = await attempt(CLAIMED, during={"push": [{"base": one} for one in ("n", "o", "o+a")]})
    assert done.landing.state == "merged"
    for row in (APPROVED, HELD, WAITING, DECLINED):
        done = await attempt(row, base="m+a")
        assert (done.base, done.landing.state, done.checks) == ("m+a", "merged", 0)


@virtual
async def test_a_branch_without_a_change_counts_as_merged_only_after_a_yes(attempt):
    facts = {"found": replace(PASS, verdict="unchanged"), "base": "m+a"}
    expect((await attempt(replace(APPROVED, work=work("a")), **facts)).landing, state="merged")
    for goals, state in [((), "review"), (("ENG-1",), "done")]:
        done = await attempt(FAILED, goals=goals, **facts)
        assert (done.verdict.verdict, done.landing.effects[-1]) == (
            "unchanged",
            SetState("ENG-1", state),
        )


@virtual
async def test_a_deleted_branch_needs_a_person_only_if_the_node_would_merge_it(world, attempt):
    done = await attempt(replace(PUSHED, is_deleted=True), head="", in_turn=True)
    assert done.verdict.obstacle == sentences.BRANCH_DELETED
    done = await attempt(PUSHED, head="", in_turn=True, spec=replace(SPEC, merge="off"))
    assert done.landing.effects[-1] == SetState("ENG-1", "done")
    for facts, head in [
        ({"head": ""}, "a"),
        ({"head": "b"}, "b"),
        ({"head": "", "missing": "a"}, ""),
    ]:
        assert (await world(PUSHED, **facts).merger.fetch("main")).head == head


@virtual
async def test_after_a_rewritten_base_only_the_replayed_work_is_merged(attempt):
    done = await attempt(APPROVED, base="n", replayed="b")
    assert (done.base, done.landing.starts) == ("n+b+yes", ("m", "n", "b"))
    done = await attempt(CLAIMED, replayed="b", own={"why_needs_person": "Mixed."})
    assert (done.base, done.verdict.obstacle) == ("m", "Mixed.")
    done = await attempt(APPROVED, own={"verdict": FAILURE})
    assert (done.base, done.verdict.verdict) == ("m", "failed")


@virtual
async def test_a_doubt_is_kept_unless_a_lasting_yes_has_settled_it(world):
    for yes, found, doubt in [
        (None, PASS, "Odd."),
        (None, replace(PASS, doubt="Weak."), "Weak."),
        (None, FAILURE, ""),
        (BY_REVIEW, PASS, "Odd."),
        (YES, PASS, ""),
    ]:
        merger = world(replace(PUSHED, approval=yes), found=found, own={"finding": "Odd."}).merger
        assert (await merger.check(await merger.on_current_base(), None)).doubt == doubt


@virtual
async def test_a_person_learns_that_a_check_is_flaky(attempt):
    for earlier, found, is_flaky in [
        ({"base": "l"}, PASS, True),
        ({"reason": "base", "base": "m"}, PASS, True),
        ({"reason": "base", "base": "l"}, PASS, False),
        ({"reason": "conflict"}, PASS, False),
        ({"head": "z"}, PASS, False),
        ({"settings": "other"}, PASS, False),
        ({}, FAILURE, False),
    ]:
        row = with_check(FAILED, replace(FAILURE, **{"settings": settings_of(SPEC), **earlier}))
        assert ("two tries" in (await attempt(row, found=found)).verdict.text) == is_flaky, earlier


@virtual
async def test_only_approved_work_waits_for_another_merge(world):
    for row, in_turn, waits in [
        (APPROVED, False, True),
        (APPROVED, True, False),
        (HELD, False, False),
    ]:
        one = world(row, in_turn=in_turn)
        async with one.bases["app", "main"].held("other", 600):
            task = asyncio.create_task(one.attempt())
            await asyncio.sleep(60)
            assert (one.base, task.done(), one.checks) == ("m", not waits, not waits)
            assert ("waits for the merge of other into main" in one.reports) == waits
        assert ((await task).landing.state == "merged") == waits
