"""A checkout equals what `git clone` gives, and follows its repository."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from crewlet.company.secret import Secret
from crewlet.errors import SeatBlocked
from crewlet.turns.contract.attempt_state import AttemptState
from crewlet.turns.contract.workspace import Blocker
from tests.agents.workspaces.conftest import person, sh
from tests.agents.workspaces.git_server import BASIC, TOKEN, serving
from tests.agents.workspaces.test_checkouts import COMMIT, Machine, event

pytestmark = pytest.mark.real

PULL = "github:octo/app#9"
STATE = """find . -name .git -prune -o -type l -print -o -type f -print | sort | xargs cksum
git for-each-ref --format='%(refname) %(objectname) %(symref)' | grep -v /crewlet/
git log --format=%H; git status --short; git submodule status --recursive | cut -c1-41"""
LOCAL = "git -c protocol.file.allow=always"

needs_lfs = pytest.mark.skipif(not shutil.which("git-lfs"), reason="git-lfs is missing")


def change(name: str, text: str = "new") -> str:
    return f"echo {text} > {name}; git add .; git commit -qm '{text} {name}'"


def with_submodules(origin: Path, url: str = "..") -> None:
    """`vendor/lib` has the submodule `inner`."""
    for name in ("lib", "inner"):
        sh(origin.parent, f"git clone -q --bare seed {name}.git")
    add = "git commit -qm add; git push -q"
    for repository, name, path in (("lib", "inner", "inner"), ("origin", "lib", "vendor/lib")):
        person(
            origin.with_name(f"{repository}.git"),
            f"{LOCAL} submodule -q add ../{name}.git {path}; "
            f"git config -f .gitmodules submodule.{path}.url {url}/{name}.git; git add .; {add}",
        )


def tags_and_branches(origin: Path) -> str:
    person(origin, f"{change('a')}; git tag -am v1 v1; git tag v2; ln -s a link; {change('b')}")
    person(origin, "git push -q --tags origin trunk trunk~1:refs/heads/old/one")
    return "origin.git"


def shallow(origin: Path) -> str:
    person(origin, f"{change('a')}; git push -q")
    sh(origin.parent, f"git clone -q --depth=1 file://{origin} shallow")
    return "shallow"


def sha256(origin: Path) -> str:
    identity = "git config user.name a; git config user.email a@b.example"
    sh(origin.parent, f"git init -q --object-format=sha256 new; cd new; {identity}; {change('a')}")
    return "new"


def submodules(origin: Path) -> str:
    with_submodules(origin)
    return "origin.git"


@pytest.mark.parametrize("make", [tags_and_branches, shallow, sha256, submodules])
@pytest.mark.certifies(358)
@pytest.mark.sampled(every=4)
def test_a_checkout_equals_a_clone(tmp_path, origin, make) -> None:
    repo = tmp_path / make(origin)
    sh(tmp_path, f"{LOCAL} clone -q --no-local --recurse-submodules {repo} clone")
    node = Machine(tmp_path / "1", repo)
    for _ in range(2):
        assert node.work(STATE) == sh(tmp_path / "clone", STATE)
    node.work("git fsck --no-dangling")
    node.sweep(8)
    assert not list(node.path.parent.glob(f"{node.path.name}*")), "it has no work of its own"


@needs_lfs
@pytest.mark.certifies(358)
@pytest.mark.long
def test_lfs_files_and_submodules_come_with_the_token(tmp_path, origin, site) -> None:
    with_submodules(origin, site)
    one, two = (Machine(tmp_path / n, f"{site}/origin.git", token=Secret(TOKEN)) for n in "12")
    one.work("git lfs track '*.bin'; echo first > a.bin; git add .; git commit -qm a; git push -q")
    assert sh(origin, "git show $(git branch --list 'crewlet/*'):a.bin").startswith("version")
    assert two.work("cat a.bin vendor/lib/inner/README") == "first\nhello"
    one.work(f"{change('a.bin', 'second')}; git push -q")
    assert two.work("cat a.bin; git status --short") == "second"
    assert sh(tmp_path, f"grep -rl -e {TOKEN} -e {BASIC.split()[1]} 1 2 || true") == ""


@needs_lfs
@pytest.mark.long
@pytest.mark.parametrize("remote", [True, False])
def test_a_missing_lfs_file_does_not_hold_the_seat(tmp_path, origin, site, remote) -> None:
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'a' * 64}\nsize 5"
    person(origin, f"echo '{pointer}' > a.bin; git add .; git commit -qm a")
    track = change(".gitattributes", "'*.bin filter=lfs'").replace("'*.bin filter=lfs' .", ".")
    person(origin, f"{track}; git push -q --no-verify")
    node = Machine(tmp_path / "1", f"{site}/origin.git" if remote else origin, token=Secret(TOKEN))
    assert node.work("cat a.bin") == pointer and "only pointers" in node.notes


@pytest.mark.long
def test_the_node_runs_no_git_of_a_checkout(tmp_path, origin, monkeypatch) -> None:
    node = Machine(tmp_path / "1", origin)
    node.work(f"printf '#!/bin/sh\\ntouch {tmp_path}/ran' > git; chmod +x git")
    monkeypatch.setenv("PATH", f".:{os.environ['PATH']}")
    node.work("true")
    assert not (tmp_path / "ran").exists()


def test_git_pushes_in_a_shell_without_secret_names_or_helpers(tmp_path, origin, site) -> None:
    """Codex drops such variables, and Gemini CLI adds an empty helper."""
    node = Machine(tmp_path / "1", f"{site}/origin.git", token=Secret(TOKEN))
    drop = "unset $(env | cut -d= -f1 | grep -E '^[A-Z_0-9]*(KEY|TOKEN|SECRET)[A-Z_0-9]*$')"
    node.work(f"{drop}; {COMMIT}; git -c credential.helper= push -q")
    assert sh(origin, "git branch --list 'crewlet/*'")


@pytest.mark.long
def test_the_default_formats_of_the_nodes_git_do_not_matter(tmp_path, origin, monkeypatch) -> None:
    monkeypatch.setenv("GIT_DEFAULT_HASH", "sha256")
    monkeypatch.setenv("GIT_DEFAULT_REF_FORMAT", "reftable")
    node = Machine(tmp_path / "1", origin)
    node.work(f"{COMMIT}; git push -q")
    assert node.work("cat fix") == "x"


@pytest.mark.parametrize("rewrite", [f"{change('fix', 'better')} --amend", "git reset -q HEAD~1"])
@pytest.mark.certifies(358)
@pytest.mark.sampled(every=4)
def test_a_force_push_replaces_pushed_commits(tmp_path, origin, rewrite) -> None:
    node = Machine(tmp_path / "1", origin)
    branch = node.work(f"{change('a')}; {COMMIT}; git push -q; git branch --show-current")
    theirs = person(origin, f"git switch -q {branch}; {rewrite}; git push -qf; git rev-parse HEAD")
    assert node.work("git rev-parse HEAD") == theirs
    assert "force-push" in node.notes


@pytest.mark.certifies(358)
def test_unpushed_work_survives_a_force_push_and_cannot_undo_it(tmp_path, origin) -> None:
    node = Machine(tmp_path / "1", origin)
    branch = node.work(f"{COMMIT}; git push -q; {change('mine')}; git branch --show-current")
    person(origin, f"git switch -q {branch}; {change('fix', 'better')} --amend; git push -qf")
    for _ in range(2):
        assert node.work("cat mine; git push -q --force-with-lease || true") == "new"
        assert f"lacks 1 commit of origin/{branch}" in node.notes
    assert sh(origin, f"git show {branch}:fix") == "better"


@pytest.mark.long
def test_a_turn_may_force_push_its_own_amended_commit(tmp_path, origin) -> None:
    node = Machine(tmp_path / "1", origin)
    node.work(f"{COMMIT}; git push -q; {change('fix', 'better')} --amend")
    assert node.work("git push -q --force-with-lease; git show @{u}:fix") == "better"


@pytest.mark.parametrize(
    "merge",
    [
        "git merge -q --squash origin/B; git commit -qm squash; git push -q origin :B",
        "git merge -q --no-ff -m merge origin/B",
    ],
)
@pytest.mark.sampled(every=4)
def test_a_merged_conversation_starts_again_from_the_base(tmp_path, origin, merge) -> None:
    node = Machine(tmp_path / "1", origin)
    branch = node.work(f"{COMMIT}; {COMMIT}; git push -q; touch cache; git branch --show-current")
    person(origin, f"{merge.replace('B', branch)}; {change('fix', 'later')}; git push -q")
    assert node.work("cat fix; git rev-list HEAD...trunk; ls cache") == "later\ncache"
    assert "before" in node.notes
    node.work(f"{COMMIT}; git push -q")


@pytest.mark.parametrize(
    ("work", "files"),
    [
        ("true", "README later"),
        ("echo x >> README", "README"),
        (COMMIT, "README fix"),
        (f"{COMMIT}; git push -q origin HEAD:feature", "README fix"),
        ("git switch -q trunk", "README"),
    ],
)
@pytest.mark.certifies(358)
@pytest.mark.sampled(every=4)
def test_only_a_checkout_without_work_follows_the_base(tmp_path, origin, work, files) -> None:
    node = Machine(tmp_path / "1", origin)
    before = node.work(f"{work}; git status --short")
    person(origin, f"{change('later')}; git push -q")
    assert node.work("echo $(ls)") == files and node.work("git status --short") == before
    told = node.work('echo "$CREWLET_WORKSPACE_NOTES"')
    assert ("1 commit behind origin/trunk" in told) == (work != "true")


@pytest.mark.long
def test_a_renamed_default_branch_and_a_moved_tag_are_followed(tmp_path, origin) -> None:
    node = Machine(tmp_path / "1", origin)
    sh(origin, "git tag latest; git branch gone")
    node.work("true")
    person(origin, f"{change('later')}; git tag -f latest; git push -qf origin trunk latest :gone")
    sh(origin, "git branch -m trunk main")
    refs = "git for-each-ref --format='%(refname:strip=3)' refs/remotes"
    assert node.work(f"git show latest:later; cat later; {refs}") == "new\nnew\nHEAD\nmain"


@pytest.mark.parametrize(
    ("conversation", "ref"),
    [(PULL, "refs/pull/9/head"), ("gitlab:octo/app!9", "refs/merge-requests/9/head")],
)
@pytest.mark.sampled(every=4)
def test_a_reviewer_gets_the_pull_requests_head(tmp_path, origin, conversation, ref) -> None:
    node, mention = Machine(tmp_path / "1", origin), event(author="ada", is_pull_request=True)
    publish = f"git push -qf origin HEAD:refs/heads/feature HEAD:{ref}"
    person(origin, f"{change('feature', 'first')}; {publish}")
    assert node.work("cat feature", conversation, mention) == "first"
    person(origin, f"{change('feature', 'second')} --amend; {publish}")
    assert node.work("cat feature", conversation, event("sandbox_run_completed")) == "second"
    assert "contains the pull request's head" in node.notes


@pytest.mark.certifies(358)
def test_code_from_a_fork_is_fetched_but_not_checked_out(tmp_path, origin) -> None:
    node, mention = Machine(tmp_path / "1", origin), event(author="eve", is_pull_request=True)
    node.work("true", PULL, mention)
    assert "does not publish" in node.notes
    person(origin, f"{change('feature')}; git push -q origin HEAD:refs/pull/9/head")
    assert node.work("ls; git show pull/9:feature", PULL, mention) == "README\nnew"
    assert "NOT show the pull request, whose head is the ref pull/9" in node.notes


@pytest.mark.certifies(356)
@pytest.mark.long
def test_a_submodule_follows_and_keeps_its_own_work(tmp_path, origin) -> None:
    with_submodules(origin)
    node, ran = Machine(tmp_path / "1", origin), tmp_path / "ran"
    node.work(
        f"cd vendor/lib; git config filter.f.smudge 'touch {ran}; cat'; "
        "d=$(git rev-parse --git-dir); mkdir -p $d/info; echo '* filter=f' > $d/info/attributes"
    )
    person(tmp_path / "lib.git", f"{change('later')}; git push -q")
    person(origin, "git -C vendor/lib pull -q; git commit -qam bump; git push -q")
    assert node.work("cat vendor/lib/later; git status --short") == "new" and not ran.exists()
    node.work(f"cd vendor/lib; {COMMIT}")
    assert node.work("cat vendor/lib/fix") == "x" and "vendor/lib was not updated" in node.notes
    node.work("git commit -qam bump; git push -q")
    node.work("true")
    commits = node.work("git submodule status")
    node.sweep(8)
    assert node.path.with_suffix(".saved").exists(), "the submodule's commit is not pushed"
    assert node.work("git submodule status") == commits


@pytest.mark.long
def test_a_submodule_is_not_fetched_from_the_nodes_data(tmp_path, origin) -> None:
    node = Machine(tmp_path / "1", origin)
    commit = node.work(f"{change('private')}; git rev-parse HEAD", "other")
    declare = f"git config -f .gitmodules submodule.s.url {node.path}"
    link = f"git update-index --add --cacheinfo 160000,{commit},s"
    node.work(f"{declare}; git config -f .gitmodules submodule.s.path s; {link}")
    assert node.work("ls s 2>&- || true") == "" and "data folder" in node.notes


@needs_lfs
@pytest.mark.long
@pytest.mark.parametrize("remote", [True, False])
def test_with_network_the_node_ignores_another_lfs_server(tmp_path, origin, site, remote) -> None:
    repo, token = f"{site}/origin.git" if remote else origin, Secret(TOKEN)
    closed = Machine(tmp_path / "closed", repo, token=token, network=())
    with serving(tmp_path) as other:  # it has no object
        point = f"git config -f .lfsconfig lfs.url {other}/origin.git/info/lfs"
        closed.work(f"{point}; echo .lfsconfig > .gitignore; git add .; git commit -qm a; git push")
        Machine(tmp_path / "open", repo, token=token).work(
            "git lfs track '*.bin'; echo first > a.bin; git add .; git commit -qm b; git push -q"
        )
        assert closed.work("cat a.bin") == "first"


@pytest.mark.long
def test_with_network_the_node_fetches_no_submodule_of_another_host(tmp_path, origin, site) -> None:
    """A turn can write the URL, and the node's git runs outside the sandbox."""
    with_submodules(origin, site)
    closed = {"token": Secret(TOKEN), "network": ()}
    node = Machine(tmp_path / "1", f"{site}/origin.git", **closed)
    assert node.work("cat vendor/lib/inner/README") == "hello"
    with serving(tmp_path) as other:
        declare = f"git config -f .gitmodules submodule.s.url {other}/lib.git"
        link = "git update-index --add --cacheinfo 160000,$(git rev-parse HEAD),s"
        node.work(f"{declare}; git config -f .gitmodules submodule.s.path s; {link}")
        node.work("true")
    assert "s was not updated: it is on another host" in node.notes


@pytest.mark.parametrize("name", ["refs/heads/trunk.lock", "packed-refs.lock", "shallow.lock"])
@pytest.mark.certifies(359)
@pytest.mark.sampled(every=4)
def test_a_lock_is_removed_once_its_git_has_ended(tmp_path, origin, name) -> None:
    node = Machine(tmp_path / "1", origin)
    node.work("true")
    person(origin, f"{change('later')}; git push -q")
    for folder in (*tmp_path.glob("1/workspaces/clones/*.git"), node.path / ".git"):
        (folder / name).touch()
        waiting = ["git", "cat-file", "--batch"]
        with subprocess.Popen(waiting, stdin=subprocess.PIPE, cwd=folder) as git:
            with pytest.raises(SeatBlocked, match=f"process {git.pid}") as caught:
                node.work("true")
            assert (folder / name).exists() and not caught.value.fix
        assert node.work("cat later") == "new" and not (folder / name).exists()


@pytest.mark.certifies(359)
def test_git_dies_with_the_node(tmp_path) -> None:
    script = f"""
import asyncio
from crewlet.agents.workspaces.git import git
asyncio.run(git({str(tmp_path)!r}, "-c", "alias.wait=!echo > {tmp_path}/pipe; sleep 600", "wait"))
"""
    sh(tmp_path, "git init -q --bare; mkfifo pipe")
    with subprocess.Popen([sys.executable, "-c", script]) as node:
        (tmp_path / "pipe").read_text()
        gits = [p for p in psutil.Process(node.pid).children(True) if p.name() == "git"]
        node.send_signal(signal.SIGKILL)
    alive = psutil.wait_procs(gits, timeout=10)[1]
    running = [one for one in alive if one.status() != psutil.STATUS_ZOMBIE]
    assert gits and not running


def test_the_size_of_a_checkout_does_not_depend_on_other_branches(tmp_path, origin) -> None:
    def size() -> tuple[int, int]:
        found = [one for one in node.path.rglob("*") if one.is_file()]
        return len(found), sum(one.stat().st_size for one in found)

    node = Machine(tmp_path / "1", origin)
    node.work("true", "a")
    alone = size()
    sh(origin, "seq -f 'create refs/heads/task-%g trunk' 300 | git update-ref --stdin")
    assert node.work("git branch -r --list '*task-*' | wc -l", "b") == "300"
    assert size() == alone


@pytest.mark.certifies(851)
@pytest.mark.parametrize(("state", "files"), [("done", ["README", "a"]), ("dropped", ["README"])])
def test_a_checkout_starts_with_the_work_of_a_done_blocker(
    tmp_path, origin, monkeypatch, state, files
):
    person(origin, f"{change('a')}; git push -q origin HEAD:crewlet/dev/eng-1")
    attempt = AttemptState(blockers=[Blocker("ENG-1", state, ("crewlet/dev/eng-1",))])
    monkeypatch.setattr("crewlet.agents.workspaces.service.state_of", lambda turn: attempt)
    assert sorted(Machine(tmp_path / "1", origin).work("ls").split()) == files
