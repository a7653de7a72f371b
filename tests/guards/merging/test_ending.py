"""A merged pull request is recorded with what it took, and names the commit that it left behind."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest
from msgspec.structs import replace

from crewlet.agents.workspaces.clone import HEADS, BareClone
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.machine.pull import Comparison, PullRequest
from crewlet.features.landing.checks.machine.pull_inputs import Ended
from crewlet.features.landing.checks.machine.snapshot_rules import with_pull
from crewlet.features.landing.forge.pulls.ending import ending_of
from crewlet.features.landing.forge.pulls.watcher import PullWatcher
from tests.features.landing.checks.exploration import work
from tests.guards.merging.rows import SUBMITTED, at
from tests.guards.test_after_a_merge import History

pytestmark = [pytest.mark.real, pytest.mark.quick]


@pytest.fixture(scope="module")
def history(tmp_path_factory):
    history = History(tmp_path_factory.mktemp("history"))
    history.ids |= {"gone": "1" * 40, "": ""}
    return history


def visit_of(row, repository, *, seat="dev"):
    workspaces = repository and SimpleNamespace(repository=AsyncMock(return_value=repository))
    host = SimpleNamespace(
        clock=SimpleNamespace(now=lambda: at(0)),
        company=lambda: SimpleNamespace(workspaces={seat: "spec"}),
        workspaces=lambda: workspaces,
    )
    return SimpleNamespace(landing=row, host=host, forge=AsyncMock())


def ending(history, *, known="head", tip="head", took="head", merge="squash", start="", base=""):
    """Like Gitea, the forge names the branch's `tip` as the head. Returns the comments too."""
    ids = history.ids
    row = replace(SUBMITTED, work=replace(work(ids[known]), start=ids[start]))
    row = with_pull(row, compared=Comparison(base=ids[base]))

    class Fetched(Repository):
        async def fetch(self, branch, base, also):
            assert also == "refs/pull/2/head"
            return {also: ids[took]} | ({HEADS + branch: ids[tip]} if tip else {})

    visit = visit_of(row, Fetched("", BareClone(history.path), {}))
    found = PullRequest(number=2, state="merged", head=ids[tip], base="main", merge=ids[merge])
    ended = asyncio.run(ending_of(visit, found))
    assert ended.pull_request.head == ids[took]
    return ended, [call.args[1] for call in visit.forge.comment_once.await_args_list]


@pytest.mark.parametrize(("tip", "words"), [("more", "came too late"), ("", "is deleted")])
def test_a_commit_that_missed_the_merge_is_not_called_merged(history, tip, words):
    ended, (comment,) = ending(history, known="more", tip=tip, start="half")
    assert ended.late_commit == history.ids["more"] and words in ended.note and words in comment
    assert [one.subject for one in ended.work.commits] == ["half", "head"]


@pytest.mark.parametrize("facts", [{}, {"took": "gone"}, {"known": "half", "merge": "gone"}])
def test_nothing_is_said_of_a_whole_merge_or_of_commits_that_the_node_lacks(history, facts):
    ended, comments = ending(history, **facts)
    assert (ended.work, ended.late_commit, comments) == (None, "", [])


@pytest.mark.parametrize(("start", "base"), [("root", ""), ("head", "root"), ("gone", "root")])
def test_a_fast_forward_is_recorded_with_all_its_commits(history, start, base):
    ended, _ = ending(history, known="half", merge="head", start=start, base=base)
    assert [one.path for one in ended.work.files] == ["a", "b"]


def test_a_pull_request_ends_without_git_if_it_is_closed_or_its_workspace_is_gone():
    for state, visit in [
        ("closed", visit_of(SUBMITTED, object())),
        ("merged", visit_of(SUBMITTED, object(), seat="ops")),
        ("merged", visit_of(SUBMITTED, None)),
    ]:
        found = PullRequest(number=2, state=state, head="a", base="main")
        assert asyncio.run(ending_of(visit, found)) == Ended(found, at=at(0))


def test_a_fast_forward_from_an_unknown_base_is_recorded_with_its_last_commit(history):
    ended, _ = ending(history, known="half", merge="head")
    assert [one.path for one in ended.work.files] == ["b"]


def test_no_forge_is_asked_for_a_seat_whose_workspace_was_changed():
    watcher = MagicMock()
    watcher._controller.host.company().workspaces = {}
    with pytest.raises(Stale):
        asyncio.run(PullWatcher._visit(watcher, SUBMITTED))
    watcher._forges.of.assert_not_called()
