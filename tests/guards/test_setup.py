"""What follows from the exit codes of `setup` and `check`. The shell is a list of results."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from crewlet.agents.gateway import turn_gateway
from crewlet.agents.job import Job
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import SeatBlocked
from crewlet.features.coding.tools import preparation
from crewlet.features.landing.checks.git import runner
from tests.guards.commands import ended
from tests.guards.virtual import virtual

TIPS = runner.Tips({"refs/heads/main": "m"}, "work", "main")
TURN = Mock(timeout_s=600, deadline=None)


def shell_with(*codes, differs=False):
    return SimpleNamespace(
        run=AsyncMock(side_effect=[ended(code, "its words") for code in codes]),
        git=AsyncMock(return_value=ended(int(differs))),
    )


@pytest.fixture
def agents(monkeypatch, tmp_path):
    agents = MagicMock()
    agents.workspaces.caches.discard = AsyncMock(return_value=False)
    agents.workspaces.caches.open = lambda *_: nullcontext(tmp_path / "check")
    (tmp_path / "check.stamp").touch()
    monkeypatch.setattr(preparation, "agents_of", lambda turn: agents)
    monkeypatch.setattr(preparation, "state_of", lambda turn: Mock(before_setup=None))
    monkeypatch.setattr(preparation, "activity", lambda *_: nullcontext())
    monkeypatch.setattr(turn_gateway, "fix_of_last_refusal", lambda turn: "")
    return agents


@pytest.fixture
def set_up(agents, tmp_path):
    (tmp_path / ".git").mkdir()
    workspace = SimpleNamespace(path=tmp_path, base="main", cache=tmp_path / "cache")

    async def run(shell, *checkout):
        return (await preparation.set_up(TURN, shell, workspace, "npm ci", *checkout)).note

    return run


def checkout_with(*files, undone=()):
    checkout = AsyncMock()
    checkout.files.return_value = files
    checkout.snapshot.return_value.restore.return_value = undone
    return checkout


@pytest.mark.parametrize(
    "result", [OSError("no room"), ended(1, "no room"), ended(None, "no room")]
)
@virtual
async def test_a_sandbox_that_does_not_start_holds_the_seat(agents, monkeypatch, result):
    monkeypatch.setattr(preparation.toolchains, "installed", tuple)
    with pytest.raises(SeatBlocked, match=r"does not start \(no room"):
        await preparation.try_sandbox(TURN, SimpleNamespace(run=AsyncMock(side_effect=[result])))


@virtual
async def test_setup_runs_again_only_for_other_packages(set_up):
    note = await set_up(shell_with(0), checkout_with("1\tpackage.json", undone=["a.js"]))
    assert "a.js was undone" in note
    assert await set_up(shell_with(), checkout_with("1\tpackage.json", "1\tb.js")) == ""
    assert "out of date" in await set_up(shell_with(1), checkout_with("2\tpackage.json"))


@pytest.mark.parametrize(
    ("code", "how", "fix"),
    [
        (1, "failed with exit 1", "`workspace.network`"),
        (127, "failed with exit 127", "install that program"),
        (None, "took too long", "`timeout_s`"),
    ],
)
@virtual
async def test_a_failed_setup_holds_the_seat_unless_its_branch_can_mend_it(set_up, code, how, fix):
    problem = f"`workspace.setup` {how}: its words"
    assert await set_up(shell_with(code, differs=True)) == f"On this branch, {problem}"
    with pytest.raises(SeatBlocked, match=problem) as held:
        await set_up(shell_with(code))
    assert fix in held.value.fix


@pytest.mark.parametrize("codes", [(0,), (1, 0)])
@virtual
async def test_setup_has_half_a_turn_and_a_second_try_with_an_empty_cache(set_up, agents, codes):
    agents.workspaces.caches.discard.return_value = True
    shell = shell_with(*codes)
    assert await set_up(shell) == ""
    assert [round(one.kwargs["timeout_s"]) for one in shell.run.mock_calls] == [300] * len(codes)


@pytest.fixture
def check(agents, monkeypatch, tmp_path):
    """A trusted job first runs `setup` on the base, to fill the cache."""
    checkout = SimpleNamespace(path=tmp_path / "checkout")
    copy = AsyncMock(side_effect=lambda cache, to: (to / "package").mkdir(parents=True))
    monkeypatch.setattr(runner, "copy_cache", copy)
    monkeypatch.setattr(runner.CheckRunner, "listing", AsyncMock(return_value={}))
    monkeypatch.setattr(runner.CheckRunner, "checkout", lambda *_: nullcontext(checkout))

    async def run(*codes, is_trusted=False):
        shell = shell_with(*codes)
        monkeypatch.setattr(runner.CheckRunner, "_shell", lambda *_: nullcontext(shell))
        job = Job(agents=agents, seat=TURN.seat, id="t", is_trusted=is_trusted)
        trials = runner.CheckRunner(job, WorkspaceSpec(setup="npm ci", check="make test"))
        ran = await trials.run(checkout, TIPS)
        assert shell.run.await_count == len(codes)
        return ran

    return run


@pytest.mark.parametrize(
    ("codes", "is_trusted", "failure", "has_packages"),
    [
        ((0, 1, 0, 0), True, "", False),
        ((0, 1, 0, 2), True, "`make test` ended with exit code 2", False),
        ((1, 1, 1), True, "`npm ci` ended with exit code 1", False),
        ((0, 0, 2), True, "`make test` ended with exit code 2", True),
        ((1,), False, "`npm ci` ended with exit code 1", False),
    ],
)
@virtual
async def test_a_check_starts_anew_if_its_cache_may_have_failed_setup(
    check, agents, tmp_path, codes, is_trusted, failure, has_packages
):
    agents.workspaces.caches.discard.return_value = True
    assert (await check(*codes, is_trusted=is_trusted)).failure == failure
    assert (tmp_path / "cache/package").exists() == has_packages
    assert bool((tmp_path / "check.stamp").read_text()) == (codes[0] == 0)


@pytest.mark.parametrize(("answer", "is_skipped"), [(0, True), (1, False)])
@virtual
async def test_a_goal_that_make_takes_for_a_folder_is_no_pass(check, tmp_path, answer, is_skipped):
    (tmp_path / "checkout/test").mkdir(parents=True)
    assert ("`.PHONY: test`" in (await check(0, 0, answer)).skipped) == is_skipped


@pytest.mark.parametrize(("spec", "is_copied"), [({}, True), ({"base": "unborn"}, False)])
@pytest.mark.usefixtures("check")
@virtual
async def test_a_seat_starts_with_the_cache_of_its_base_or_else_the_default_branch(
    agents, monkeypatch, tmp_path, spec, is_copied
):
    repository = AsyncMock()
    repository.fetch.return_value = TIPS.refs
    repository.default_branch.return_value = "main"
    monkeypatch.setattr(runner.CheckRunner, "repository", AsyncMock(return_value=repository))
    monkeypatch.setattr(runner.CheckRunner, "_shell", lambda *_: nullcontext(shell_with(0)))
    agents.workspaces.caches.path_of.return_value = tmp_path / "seat"
    (tmp_path / "seat").mkdir()
    (tmp_path / "seat.stamp").touch()
    (tmp_path / "seat.new/left_by_a_crash").mkdir(parents=True)
    job = Job(agents=agents, seat=TURN.seat, id="t", is_trusted=True)
    await runner.CheckRunner(job, WorkspaceSpec(setup="npm ci", **spec)).start_seat_cache()
    assert [one.name for one in tmp_path.glob("seat/*")] == ["package"] * is_copied


@pytest.mark.parametrize(("spec", "gateway"), [({"sandbox": "off"}, None), ({}, "a gateway")])
@virtual
async def test_the_check_of_a_closed_workspace_has_a_gateway(
    agents, monkeypatch, tmp_path, spec, gateway
):
    monkeypatch.setattr(turn_gateway, "new_gateway", lambda *_: nullcontext("a gateway"))
    monkeypatch.setattr(runner, "hidden_sources", AsyncMock(return_value={}))
    monkeypatch.setattr(runner, "structs", Mock(replace=lambda _, **new: SimpleNamespace(**new)))
    monkeypatch.setattr(runner, "Shell", lambda job, *_: job)
    monkeypatch.setattr(runner.CheckRunner, "repository", AsyncMock())
    monkeypatch.setattr(runner.CheckRunner, "listing", AsyncMock(return_value={}))
    trials = runner.CheckRunner(
        Job(agents=agents, seat=TURN.seat, id="t", is_trusted=False), WorkspaceSpec(**spec)
    )
    async with trials._shell(AsyncMock(path=tmp_path / "checkout"), TIPS, tmp_path) as job:
        assert job.gateway == gateway
