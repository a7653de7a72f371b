"""A push commits all of an agent's work, or says what is left out or in the way. Git is real."""

import asyncio
from types import SimpleNamespace

import pytest

from crewlet.agents.workspaces.pointers import Pointer
from crewlet.features.coding.tools.commit import commit_all
from crewlet.features.coding.tools.files import Refusal
from tests.guards.commands import INIT, run_in, sh

pytestmark = [pytest.mark.real, pytest.mark.quick]

CONFLICT = "printf '100644 %s 2\\ta\\n' $(git hash-object -w a) | git update-index --index-info"
REMOVED = "mkdir .git/modules; git init -q --template= --separate-git-dir .git/modules/lib lib"


def hook(name, script):
    return f"printf '#!/bin/sh\\n{script}\\n' > .git/hooks/{name}; chmod +x .git/hooks/{name}\n"


LACKING = hook("commit-msg", "no-such-linter")
OBJECTING = hook("pre-commit", "echo Too long; exit 1")


def commit(folder, before, message="Add a", hooks=True, **options):
    async def run(script, *args, **_):
        return run_in(folder, script, *args)

    sh(folder, f"{INIT}; mkdir .git/hooks; echo work > a; {before}")
    shell = SimpleNamespace(run=run)
    return asyncio.run(commit_all(shell, "main", message, hooks=hooks, **options))


@pytest.mark.parametrize(
    ("before", "options", "why"),
    [
        (CONFLICT, {}, "conflicts in a"),
        ("mkdir .git/rebase-merge", {}, "rebase is not finished"),
        ("git init -q --template= lib", {}, "leave out the files in lib"),
        (REMOVED, {}, "left lib behind"),
        ("", {"message": " "}, "`message` is needed"),
        (OBJECTING, {"may_skip": True}, "Too long"),
        (LACKING, {}, "sandbox lacks: .*no-such-linter"),
        (
            hook("pre-commit", "no-such-linter") + hook("commit-msg", "exit 1"),
            {"may_skip": True},
            "refused the commit.*\nno output",
        ),
    ],
    ids=["conflict", "rebase", "nested", "removed", "no message", "hook", "no tool", "later hook"],
)
def test_an_obstacle_is_named_and_nothing_is_committed(tmp_path, before, options, why):
    with pytest.raises(Refusal, match=why):
        commit(tmp_path, before, **options)
    assert sh(tmp_path, "git rev-list --all") == ""


@pytest.mark.parametrize("other", ["", hook("pre-commit", "true")], ids=["alone", "of two"])
def test_only_the_hook_that_lacks_its_tool_is_skipped(tmp_path, other):
    lacks, skipped = commit(tmp_path, LACKING + other, may_skip=True)
    assert "no-such-linter" in lacks and skipped.endswith("did not run: commit-msg.")
    assert sh(tmp_path, "git show HEAD:a") == "work"


def test_the_result_names_all_that_is_left_out(tmp_path):
    before = f"""
        {OBJECTING}{hook("pre-push", "true")}echo out > .gitignore; touch out
        mkdir lib; git update-index --add --cacheinfo 160000 {"1" * 40} lib
    """
    kept = Pointer("lib", "2" * 40, is_staged=False, is_unclear=False)
    skipped, ignored, behind = commit(tmp_path, before, hooks=False, kept=[kept])
    assert "pre-commit" in skipped and "pre-push" in skipped
    assert ignored.endswith("left out: out.") and "not committed: lib." in behind
    assert sh(tmp_path, "git rev-parse HEAD:lib") == kept.commit
