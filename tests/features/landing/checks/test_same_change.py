"""A refused change is known again under another commit."""

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from crewlet.agents.workspaces.git import git
from crewlet.features.landing.checks.git.same_change import is_among
from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.rules import step
from tests.agents.workspaces.conftest import sh
from tests.guards.merging.rows import PASS, PASSED

pytestmark = [pytest.mark.quick, pytest.mark.certifies(3504)]

COMMIT = "git add .; git -c user.name=A -c user.email=a@example.org commit -qm x"
MERGE = "git -c user.name=A -c user.email=a@example.org merge -q --no-edit main"


@pytest.mark.real
def test_a_merge_of_the_base_is_the_same_change_and_an_edit_is_not(tmp_path):
    sh(tmp_path, f"git init -qb main; seq 20 > a; {COMMIT}; git checkout -qb work")
    sh(tmp_path, f"echo 21 >> a; {COMMIT}; git tag refused; git checkout -q main")
    sh(tmp_path, f"seq 0 20 > a; {COMMIT}; git checkout -q work; {MERGE}; git tag merged")
    sh(tmp_path, f"echo 22 >> a; {COMMIT}")

    repository = SimpleNamespace(git=partial(git, tmp_path / ".git"))

    def is_same(head, *earlier):
        return asyncio.run(is_among(repository, "main", head, earlier))

    assert is_same("merged", "refused") and is_same("work", "lost")
    assert not is_same("work", "refused", "merged")


def test_automerge_merges_only_another_change():
    landing = replace(PASSED, refused=("z",), why_auto_asks=sentences.ASKED_BEFORE)
    passed = inputs.Passed(PASS, "ask", True, consent=Consent(automerge="ada"))
    assert step(landing, passed).state == "approved"
    assert sentences.SAME_COMMIT in step(landing, replace(passed, is_refused=True)).check.text
