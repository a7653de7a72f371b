"""Workspaces that worked before commit hooks ran, and while agents had crewlet's environment."""

import sys

import pytest

from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.agents.workspaces.test_model_seat import Seat, pushed
from tests.agents.workspaces.test_reported_work import EDIT, PUSH, run

pytestmark = [pytest.mark.real, needs_bwrap]


LACKS_TOOL = r"#!/bin/sh\ngitleaks-7"


def push_with_hooks(folder, scripts, **keys):
    written = "; ".join(f"printf '{text}\\n' > .hooks/{name}" for name, text in scripts.items())
    setup = f"mkdir .hooks; {written}; chmod +x .hooks/*; git config core.hooksPath .hooks"
    return Seat(folder, EDIT, PUSH, setup=setup, **keys).work()[1]


def push_with_hook(folder, script, name="pre-commit", **keys):
    return push_with_hooks(folder, {name: script}, **keys)


@pytest.mark.parametrize(
    ("name", "script"),
    [
        ("pre-commit", r"#!/bin/sh\nlint-staged-7"),
        ("pre-commit", r"#!/bin/bash\nexec /home/ada/bin/lint"),
        ("pre-commit", "#!/usr/bin/env node-7"),
        ("pre-commit", "#!/home/ada/bin/python"),
        ("pre-commit", r"#!/bin/sh\nexec python3 -m pre_commit_7"),
        ("commit-msg", r"#!/bin/bash\ncommitlint-7; echo husky - commit-msg script failed; exit 1"),
    ],
)
def test_a_hook_whose_tool_is_missing_is_skipped_and_named(tmp_path, origin, name, script):
    result = push_with_hook(tmp_path, script, name)
    assert "A hook needs a tool that the sandbox lacks" in result
    assert f"did not run: {name}" in result
    assert pushed(origin, "README") == "bye"


@pytest.mark.parametrize(
    "script", ["notify-7; echo README is wrong; exit 1", "./deleted.sh", "cat VERSION"]
)
def test_a_hook_that_refuses_the_work_is_not_skipped(tmp_path, origin, script):
    assert push_with_hook(tmp_path, rf"#!/bin/sh\n{script}").startswith("Not pushed")


@pytest.mark.parametrize("name", ["commit-msg", "prepare-commit-msg"])
def test_a_hook_without_its_tool_turns_no_other_hook_off(tmp_path, origin, name):
    scripts = {"pre-commit": LACKS_TOOL, name: r"#!/bin/sh\necho Name a ticket; exit 1"}
    assert "Name a ticket" in push_with_hooks(tmp_path, scripts)


def test_a_hook_that_has_run_is_not_named_as_skipped(tmp_path, origin):
    scripts = {"pre-commit": r"#!/bin/sh\ntrue", "commit-msg": "#!/home/ada/bin/python"}
    assert "did not run: commit-msg." in push_with_hooks(tmp_path, scripts)


@pytest.mark.parametrize("merge", ["ask", "auto"])
def test_no_hook_is_skipped_for_work_that_the_node_would_merge(tmp_path, origin, merge):
    result = push_with_hook(tmp_path, LACKS_TOOL, check="true", merge=merge, check_retries=0)
    assert result.startswith("Not pushed")
    assert "`workspace.setup`" in result


def test_the_setup_that_doctor_names_gives_agents_crewlets_environment(tmp_path, origin):
    imports = run("python -c 'import nats; print(6 * 7)'")
    seat = Seat(tmp_path, imports, EDIT, PUSH, setup=f"ln -sfn {sys.prefix} .venv", read=[])
    assert seat.work()[0].startswith("42\n")
    assert sh(origin, "git diff --name-only trunk $(git branch -l crewlet/*)") == "README"
