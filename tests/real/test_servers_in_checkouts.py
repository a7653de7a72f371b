"""`tools` and `doctor` say of a real server in `init`'s sandbox what a turn then finds."""

# ruff: noqa: F401, F811 - fixtures
import json
import re

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.defaults.conftest import folder, vendor
from tests.defaults.edited import Edited
from tests.features.landing.checks.shop import call, run
from tests.real.parts import program

pytestmark = [pytest.mark.certifies(1801), needs_bwrap, pytest.mark.timeout(300)]

SERVERS = {
    "git": ("mcp-python", ["--repository", "."], "git_status", {"repo_path": "."}, "On branch"),
    "filesystem": ("mcp-node", ["."], "list_directory", {"path": "."}, "ignored-by-setup"),
}


@pytest.mark.parametrize("name", SERVERS)
def test_tools_and_doctor_agree_with_a_turn(folder, vendor, name):
    part, words, tool, arguments, in_fresh = SERVERS[name]
    command = [str(program(part, f"mcp-server-{name}")), *words]
    acme = Edited(folder, vendor)
    with acme.editing() as (company, roles):
        roles["Dev"]["tools"] = {"t": {"command": command, "per": "conversation", "read": ["*"]}}
        company["workspace"]["setup"] = "touch ignored-by-setup"

    def called():
        return acme.text("tools", "call", "dev", tool, json.dumps(arguments))

    hidden = acme.doctor()["tool server t"]
    assert hidden["state"] == "failed"
    with acme:
        assert hidden["fix"] in str(acme.call("tools.ls", handle="dev"))
        with acme.editing() as (company, _):
            company["workspace"]["read"] = json.loads(re.search(r"\[.*\]", hidden["fix"])[0])
        acme.apply()
        assert f"t__{tool}" in acme.text("tools", "ls", "dev")
        assert in_fresh in called()
        assert acme.call("workspace.ls") == []

        key = acme.file("dev", run("touch dra''ft"), call(f"t__{tool}", **arguments), "Seen.")
        acme.after(key)
        assert "draft" in acme.requests[key][2]
        assert "draft" in called()
        assert acme.doctor()["tools of dev"]["state"] == "ok"
    assert not list(acme.data.glob("workspaces/seats/dev/_*"))
    assert acme.doctor()["tool server t"]["state"] == "ok"


def test_the_hold_for_a_hidden_server_names_what_to_show(folder, vendor):
    command = [str(program("mcp-python", "mcp-server-git")), "--repository", "."]
    acme = Edited(folder, vendor)
    with acme.editing() as (_, roles):
        roles["Dev"]["tools"] = {"t": {"command": command, "per": "conversation", "read": ["*"]}}
    with acme:
        key = acme.file("dev", call("t__git_status", repo_path="."), "Seen.")
        (held, *_) = acme.wait(lambda: acme.call("report")[0]["needs_you"])
        with acme.editing() as (company, _):
            company["workspace"]["read"] = json.loads(re.search(r"\[.*\]", held["fix"])[0])
        acme.apply()
        acme.wait(lambda: "On branch" in "".join(acme.requests[key]))
