"""The company of `crewlet init --handler PROGRAM`, with the real program in its closed sandbox."""

import subprocess

import pytest

from tests.end_to_end.test_first_day import RIGHT, crewlet  # noqa: F401 - a fixture
from tests.real.parts import program
from tests.real.vendor_server import MODELS, VendorServer, handler_for, shell

KEYS = {"claude": "ANTHROPIC_API_KEY", "codex": "OPENAI_API_KEY", "gemini": "GEMINI_API_KEY"}


@pytest.mark.parametrize("name", MODELS)
def test_from_an_empty_folder_to_a_commit_with_the_key_in_the_env_file(crewlet, name):  # noqa: F811
    crewlet.how["env"]["PATH"] += f":{program(name).parent}"
    with VendorServer().serving() as model:
        commit = "echo hello > README; git add -A; git commit -m 'Add a README'; git push"
        model.script = [shell(name, commit), "Pushed."]
        url = handler_for(name, model.url)["base_url"]
        crewlet("init", "--handler", name, "--base-url", url, "--model", MODELS[name])
        crewlet("secret", "set", KEYS[name], stdin=RIGHT)
        assert "failed" not in crewlet("doctor")
        with crewlet.up():
            assert "Pushed." in crewlet("send", "dev", "Add a README", "--wait", "--timeout", "90")
            model.script = ["Planned."]  # the lead has the same sandbox, without a repository
            assert "Planned." in crewlet("send", "lead", "Plan", "--wait", "--timeout", "90")
    log = ["git", "-C", "app", "log", "--branches=crewlet/dev/*", "-1", "--format=%an: %s"]
    assert subprocess.check_output(log, **crewlet.how) == "Dev: Add a README\n"
    assert model.keys == {RIGHT}
