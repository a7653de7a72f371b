"""Detached runs of the real Claude Code and Codex, and of Gemini CLI with and without ACP."""

# ruff: noqa: F401, F811 - scenarios and fixtures of other modules
import pytest

from tests.programs.detached import (
    FAULTS,
    Program,
    model,
    start,
    survives,
    test_a_run_finds_no_secret_no_other_files_and_no_other_listener,
    test_a_run_on_a_node_that_is_cut_off_does_nothing_and_the_new_owner_finishes,
    test_a_run_shows_its_steps_while_it_works_and_reads_a_note,
    test_a_run_that_breaks_fails_once_and_leaves_nothing,
    workspace,
)
from tests.real.vendor_server import handler_for, shell
from tests.workspaces.conftest import origin, site


def over_acp(url):
    keys = handler_for("gemini", url)
    command = [keys.pop("executable"), "--acp", "--skip-trust", "--model", keys["model"]]
    return keys | {"program": {"acp": command, "api": "gemini"}}


@pytest.fixture(params=["claude", "codex", "gemini", "acp"])
def program(request):
    if (name := request.param) == "acp":
        return Program(name, over_acp, lambda line: shell("gemini", line))
    patience = {"yield_time_ms": 30_000} if name == "codex" else {}
    return Program(name, lambda url: handler_for(name, url), lambda c: shell(name, c, **patience))


@pytest.mark.parametrize(("fault", "moment"), FAULTS)
def test_a_run_survives_its_node(program, model, workspace, origin, tmp_path, fault, moment):
    survives(program, model, workspace, origin, tmp_path, fault, moment)
