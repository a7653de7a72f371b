"""The closed sandbox keeps files and keys from an agent's commands. The test has made them all."""

import os
import sys

import pytest

from crewlet.agents.workspaces.sandbox import confinement as sandbox
from tests.agents.workspaces.conftest import needs_bwrap
from tests.agents.workspaces.test_closed_sandbox import REACH
from tests.defaults.acme import KEY
from tests.features.landing.checks.shop import run, work

pytestmark = [pytest.mark.real, pytest.mark.quick, pytest.mark.certifies(1651)]


def outputs(acme, script):
    """Return the words that a script prints as an agent's command, and as a part of the check."""
    acme.git("app", f"cat > check.sh <<'END'\necho BEGIN; {script}\necho FINISH; false\nEND")
    acme.commit("app", "true")
    key = acme.file("dev", run("sh check.sh"), *work("touch left"))
    acme.after(key)
    _, by_agent, by_check, *_ = acme.requests[key][-1].split("BEGIN")
    return [text[: text.index("FINISH")].split() for text in (by_agent, by_check)]


@needs_bwrap
@pytest.mark.certifies(363, 365)
@pytest.mark.parametrize("is_below_programs", [False, True])
def test_commands_and_checks_reach_no_file_key_or_server(
    acme, vendor, folder, monkeypatch, is_below_programs
):
    """A home can be inside a folder that each sandbox shows, such as /opt or one on the PATH."""
    root = folder.parent
    if is_below_programs:
        monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{root}")
    monkeypatch.setenv("SHOP_LOGIN", "of-another-program")
    files = ("home/notes", "acme/notes", "acme/data/notes", "acme/app/ignored", "beside")
    for name in files:
        (root / name).write_text(f"{name}\n")
    (folder / "app/reach.py").write_text(REACH)
    server = vendor.url.removeprefix("http://")
    script = f"""
        {sys.executable} -S reach.py direct {server} tunnel {server}
        env | grep -c -e {KEY[-12:]} -e SHOP_LOGIN
        cat hello.txt
        for name in {" ".join(files)} acme/.env; do
            (cat {root}/$name; echo changed >> {root}/$name) 2>/dev/null
        done"""

    seen = ["closed", "403", "0", "hello", *["beside"] * is_below_programs]
    assert outputs(acme, script) == [seen, seen]
    assert [name for name in files if "changed" in (root / name).read_text()] == []


@pytest.mark.certifies(360, 366)
def test_without_a_sandbox_no_command_runs_and_the_inbox_says_why(acme, folder, monkeypatch):
    def holds():
        return [one for one in acme.call("report")[0]["needs_you"] if one["kind"] == "held"]

    monkeypatch.setattr(sandbox, "why_unavailable", lambda: "bwrap is not on the PATH")
    acme.file("dev", run(f"touch {folder}/ran"))
    acme.wait(lambda: "setup" in acme.why("dev") or (folder / "ran").exists())
    assert not (folder / "ran").exists()
    (held,) = holds()
    assert "the sandbox is required" in held["text"]
