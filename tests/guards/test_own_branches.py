"""A seat pushes to the branches that are its own now, also while the store does not answer."""

from types import SimpleNamespace

import pytest

from actors.system import run_virtual
from crewlet.agents.workspaces.branches import push_rule
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import StoreUnavailable

CLOSED = WorkspaceSpec(push=("crewlet/{seat}/*",))


@pytest.fixture
def allows(monkeypatch):
    def ask(branch, owner="", spec=CLOSED, reviews=False):
        async def owner_of(name):
            if owner is None:
                raise StoreUnavailable("down")
            return owner

        workspace = SimpleNamespace(branch="crewlet/ops/ENG-1")
        state = SimpleNamespace(reviews=reviews, owner_of=owner_of, workspace=workspace)
        monkeypatch.setattr(push_rule, "state_of", lambda turn: state)
        turn = SimpleNamespace(seat=SimpleNamespace(handle="dev"))
        return run_virtual(lambda: push_rule.allows_push(turn, spec, f"refs/heads/{branch}"))

    return ask


@pytest.mark.parametrize(
    ("branch", "owner", "is_allowed"),
    [
        ("main", "", False),
        ("main", "dev", False),
        ("crewlet/dev/ENG-2", "", True),
        ("crewlet/ops/ENG-2", "", False),
        ("crewlet/ops/ENG-2", "dev", True),
        ("crewlet/dev/ENG-2", "ops", False),
        ("crewlet/dev/ENG-2", None, False),
        ("crewlet/ops/ENG-1", None, True),
    ],
)
def test_an_items_branch_is_its_assignees(allows, branch, owner, is_allowed):
    assert allows(branch, owner) is is_allowed


def test_a_reviewer_pushes_nothing_even_without_a_rule(allows):
    assert allows("main", spec=WorkspaceSpec())
    assert not allows("crewlet/dev/ENG-2", spec=WorkspaceSpec(), reviews=True)
