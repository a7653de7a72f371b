"""`init` advises a folder outside the user's checkout."""

# ruff: noqa: F401, F811 - fixtures
import re
import shlex
from pathlib import Path

import pytest

from tests.agents.workspaces.conftest import sh
from tests.cli.test_check import crewlet
from tests.cli.test_start import KEY, company, plain_machine
from tests.features.landing.checks.shop import make_repository

pytestmark = pytest.mark.real


@pytest.fixture(autouse=True)
def app(crewlet, plain_machine, monkeypatch):
    make_repository(app := Path("my app").resolve(), "true")
    monkeypatch.chdir(app)
    monkeypatch.setenv("ANTHROPIC_API_KEY", KEY)
    monkeypatch.delenv("CREWLET_DATA", raising=False)
    return app


@pytest.mark.parametrize("folder", [".", "tools/acme"])
def test_the_advised_command_writes_a_company_outside_the_checkout(crewlet, app, folder):
    code, _, said = crewlet("init", folder, "--handler", "agent")
    assert code == 0 and "git clean" in said and "Before the first `crewlet up`" in said
    words = shlex.split(re.search(r"`crewlet (init .*?)`", said)[1])
    code, _, said = crewlet(*words)
    assert code == 0 and "git clean" not in said
    outside = Path(words[1]).resolve()
    assert not outside.is_relative_to(app)
    assert (outside / company(outside).workspaces["dev"].repo).resolve() == app


def test_a_company_that_has_data_is_not_sent_to_an_empty_folder(crewlet):
    Path(".crewlet").mkdir()
    said = crewlet("init", "--handler", "agent")[2]
    assert "exclude" in said and "crewlet init" not in said


def test_another_repository_matters_only_if_it_has_tests(crewlet, app):
    assert "git clean" not in crewlet("init", "a", "--repo", "new")[2]
    sh(app, "printf 'test:\\n\\ttrue\\n' > Makefile; git add Makefile; git commit -qm Test")
    assert "--repo new`" in crewlet("init", "b", "--repo", "new")[2]


def test_a_data_folder_elsewhere_needs_no_advice(crewlet, app, monkeypatch):
    monkeypatch.setenv("CREWLET_DATA", str(app.with_name("data")))
    assert "git clean" not in crewlet("init", "--handler", "agent")[2]
