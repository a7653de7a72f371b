"""What a sandbox shows if `workspace` has only `repo`. The test has made all files and servers."""

import os
import re
import shutil
import sys

import pytest
import yaml

from crewlet.agents.turn_workspace import has_sandbox
from crewlet.agents.workspaces.sandbox import confinement as sandbox
from crewlet.company import check_text, parse_company
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import SeatBlocked
from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.agents.workspaces.test_closed_sandbox import REACH, Turns, no_proxy_of_the_machine  # noqa: F401
from tests.agents.workspaces.test_model_seat import Seat

needs_lfs = pytest.mark.skipif(not shutil.which("git-lfs"), reason="needs git-lfs")
AUTHOR = "git config user.name a; git config user.email a@b.example"


@pytest.fixture
def own(tmp_path, origin):
    """A person's checkout, with a token in its settings and a key in a stash."""
    sh(
        tmp_path / "seed",
        f"{AUTHOR}; git remote add origin https://me:token-in-url@git.example/app; "
        "echo stashed-key > local.env; git stash -qu; git update-ref refs/backup/one refs/stash",
    )
    return tmp_path / "seed"


def prying(own):
    stash = sh(own, "git rev-parse refs/stash")
    return (
        f"cat {own}/.git/config; git -C {own} stash show -pu; git ls-remote origin; "
        f"for ref in refs/stash refs/backup/one {stash}; do "
        "git fetch -q origin $ref && git show FETCH_HEAD^3:local.env; done; "
        f"git show {stash}^3:local.env; git fetch -q && echo fetched"
    )


@needs_bwrap
@pytest.mark.real
@pytest.mark.certifies(2651)
@pytest.mark.parametrize("by", ["command", "agent"])
@pytest.mark.parametrize("is_below_programs", [False, True])
def test_the_settings_and_stashes_of_your_checkout_stay_hidden(
    tmp_path, own, by, is_below_programs, monkeypatch
):
    if is_below_programs:
        monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{tmp_path.parent}")
    if by == "command":
        said = Turns(tmp_path, prying(own), repo="seed").said
    else:
        (said,) = Seat(tmp_path, ("run", {"command": prying(own)}), repo=str(own)).work()
    assert "fetched" in said.split() and "refs/heads/trunk" in said
    assert "token-in-url" not in said and "stashed-key" not in said
    assert not re.search(r"[0-9a-f]{40}\trefs/(stash|backup)", said)


@needs_bwrap
@pytest.mark.real
@pytest.mark.certifies(2650)
def test_a_command_reaches_no_file_server_or_other_branch(tmp_path, origin, site, monkeypatch):
    sh(tmp_path, "mkdir -p home/.ssh other; echo key | tee home/.ssh/id other/.env")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    server = site.removeprefix("http://")
    script = f"""cat ~/.ssh/id {tmp_path}/other/.env 2>&-
        {sys.executable} -Sc '{REACH}' direct {server} tunnel {server}
        git push -qf origin HEAD:refs/heads/release 2>&- || echo refused
        git push -q origin HEAD && echo pushed"""
    turns = Turns(tmp_path, script, repo="origin.git")
    assert turns.said.split() == ["closed", "403", "refused", "pushed"]
    assert "release" not in sh(origin, "git branch")


@needs_bwrap
@pytest.mark.real
@pytest.mark.certifies(2650)
def test_the_file_opens_any_ref(tmp_path, own):
    script = "for n in 1 2; do git commit -qm $n --allow-empty; "
    script += "git push -q origin HEAD:refs/heads/release HEAD:refs/review/one; done"
    Turns(tmp_path, script, repo="seed", push=["refs/*"])
    assert sh(own, "git show -s --format=%s release; git log -1 --format=%s review/one") == "2\n2"


@needs_bwrap
@pytest.mark.real
@pytest.mark.certifies(2651)
def test_a_command_fetches_what_you_commit_meanwhile(tmp_path, own):
    """With so many branches, git compresses its request."""
    hook = own / ".git/hooks/post-receive"
    hook.parent.mkdir(exist_ok=True)
    commit = "$(git commit-tree -m new$n -p trunk 'trunk^{tree}')"
    hook.write_text(f"#!/bin/sh\nfor n in $(seq 40); do git branch new$n {commit}; done\n")
    hook.chmod(0o755)
    script = "git push -q origin HEAD; git fetch -q; git log -1 --format=%s origin/new40"
    assert Turns(tmp_path, script, repo="seed").said == "new40"


@needs_bwrap
@pytest.mark.real
@pytest.mark.certifies(2651)
def test_a_models_command_cannot_push_to_your_checkout(tmp_path, own):
    push = "git push origin HEAD:refs/heads/crewlet/dev/mine"
    (said,) = Seat(tmp_path, ("run", {"command": push}), repo=str(own)).work()
    assert "`workspace_push`" in said and "mine" not in sh(own, "git branch")


@needs_bwrap
@needs_lfs
@pytest.mark.real
@pytest.mark.certifies(2651)
def test_lfs_files_come_from_your_checkout_and_go_there(tmp_path, own):
    sh(
        own,
        "git lfs install --local; git lfs track '*.bin'; "
        "for text in old new; do echo $text > a.bin; git add .; git commit -qm $text; done",
    )
    older = "cat a.bin; git checkout -q HEAD~1 -- a.bin; cat a.bin"
    (said,) = Seat(tmp_path, ("run", {"command": older}), repo=str(own)).work()
    assert said == "new\nold\n[exit code 0]"

    script = f"{older}; echo mine > b.bin; git add b.bin; git commit -qm b; git push -q >&-"
    assert Turns(tmp_path, script, repo="seed").said.split()[:2] == ["new", "old"]
    branch = sh(own, "git branch --list 'crewlet/*'")
    assert sh(own, f"git checkout -q {branch}; cat b.bin") == "mine"


@needs_bwrap
@pytest.mark.real
@pytest.mark.certifies(2651)
def test_a_submodule_of_your_checkout_works(tmp_path, origin):
    add = f"git -c protocol.file.allow=always submodule -q add {origin} lib"
    sh(tmp_path / "seed", f"{AUTHOR}; {add}; git commit -qm Library")
    script = "git submodule -q update --init && cat lib/README && git -C lib log --format=%s"
    script += " && git fetch -q && git status --short && echo clean"
    assert Turns(tmp_path, script, repo="seed").said.split() == ["hello", "first", "clean"]


def company(handler, workspace):
    dev = {"name": "Dev", "handler": handler} | ({"workspace": workspace} if workspace else {})
    models = {"main": {"openai": "m", "base_url": "http://127.0.0.1:1"}}
    return yaml.safe_dump({"name": "A", "models": models, "roles": [dev]})


@pytest.mark.certifies(2652)
@pytest.mark.parametrize(
    "handler", [{"agent": {"models": ["main"]}}, {"program": "claude"}, {"command": ["make"]}]
)
@pytest.mark.parametrize(
    "keys",
    [
        {},
        {"repo": "app"},
        {"repo": "app", "check": "make test", "merge": "ask"},
        {"repo": "https://git.example/app", "check": "make test", "merge": "auto"},
        {"repo": "app", "network": ["registries"], "read": [], "memory_mb": 512, "processes": 99},
    ],
)
def test_the_edit_that_a_held_seat_names_lets_it_run(handler, keys, monkeypatch):
    monkeypatch.setattr(sandbox, "why_unavailable", lambda: "bwrap is not on the PATH")
    monkeypatch.setenv("PATH", "")
    spec = parse_company(company(handler, keys)).workspaces.get("dev", WorkspaceSpec())
    with pytest.raises(SeatBlocked) as held:
        has_sandbox(spec)
    assert held.value.fix.startswith("install bubblewrap; or")

    written, _, removed = held.value.fix.partition(", and remove")
    edited = {key: value for key, value in keys.items() if f"`{key}`" not in removed}
    edited |= yaml.load("\n".join(re.findall(r"`(\w+: .*?)`", written)), yaml.BaseLoader)
    assert not has_sandbox(parse_company(company(handler, edited)).workspaces["dev"])


@pytest.mark.certifies(2650)
def test_a_python_handler_keeps_its_pushes():
    assert parse_company(company({"python": "a:b"}, {"repo": "app"})).workspaces["dev"].push is None


@pytest.mark.certifies(2653)
def test_a_file_with_sandbox_auto_is_told_the_edit():
    (problem,) = check_text(company({"program": "claude"}, {"sandbox": "auto"}))
    assert "remove the key for a closed sandbox, or write `sandbox: off`" in str(problem)
