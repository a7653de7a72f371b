"""A merge leaves a person's files all old or all new, and keeps their edits. Git is real."""

import asyncio
import errno
import fcntl
import os
import shutil
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, patch

import pytest

from actors import syscalls
from actors.system import run_virtual
from crewlet.agents.workspaces.git import GitFailed
from crewlet.features.landing.checks.git.own_checkout import JOURNAL, OwnCheckout, checkouts_of
from crewlet.features.landing.checks.judging import findings
from tests.guards.commands import INIT, sh
from tests.guards.merging.rows import PASS
from tests.guards.virtual import virtual

pytestmark = [pytest.mark.real, pytest.mark.quick]

OLD = {"b": "old", "gone": "old", "kind": "old", "mine": "edit", "z": "old"}
NEW = {"a": "new", "b": "new", "kind/c": "new", "mine": "edit", "slow": "new", "z": "new"}
MERGE = "git fetch -q ../source; git merge -q FETCH_HEAD"


class Crash(Exception):
    """The node and its git end here."""


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    folder = tmp_path_factory.mktemp("template")
    script = f"""
        mkdir own; cd own; {INIT}
        for f in b gone kind mine z; do printf old > $f; touch -t 200101010000 $f; done
        git add .; git commit -qm Old; cp -R . ../source; printf edit > mine; cd ../source
        rm gone kind; mkdir kind; for f in a b kind/c slow z; do printf new > $f; done
        git add .; git commit -qm New; git rev-parse HEAD^ HEAD
    """
    return folder, *sh(folder, script).split()


@pytest.fixture
def own(template, tmp_path, monkeypatch):
    folder, old, new = template
    shutil.copytree(folder, tmp_path, dirs_exist_ok=True)
    monkeypatch.setattr(syscalls, "boot_id", lambda: "first")
    sh(tmp_path / "own", "git status --short")  # the index learns of the copies
    checkout = OwnCheckout(tmp_path / "own", "main")
    return SimpleNamespace(path=tmp_path / "own", old=old, new=new, checkout=checkout)


def advance(own):
    asyncio.run(own.checkout.advance(own.path.with_name("source"), own.old, own.new))


def crash_after(own, script):
    """The script stands for what git, and then the person, have done since the journal began."""
    with patch.object(OwnCheckout, "_merge", side_effect=Crash), pytest.raises(Crash):
        advance(own)
    sh(own.path, f"index=.git/{JOURNAL}/index; {script}")


def assert_files(own, expected):
    files = (one.relative_to(own.path) for one in own.path.rglob("*") if one.is_file())
    found = {str(one): (own.path / one).read_text() for one in files if one.parts[0] != ".git"}
    assert found == expected
    assert not (own.path / ".git" / JOURNAL).exists()


def locks(own):
    return sorted(one.name for one in own.path.rglob("*.lock"))


@pytest.mark.parametrize(
    ("meanwhile", "edits", "has_links"),
    [("printf ne > b; : > a", {}, True), ("printf typed > b", {"b": "typed"}, False)],
)
def test_a_merge_that_fails_halfway_is_undone(own, monkeypatch, meanwhile, edits, has_links):
    if not has_links:
        monkeypatch.setattr(os, "link", Mock(side_effect=OSError(errno.EXDEV, "another disk")))
    sh(own.path, "mkdir .git/info; echo 'slow filter=f' > .git/info/attributes")
    sh(own.path, f"git config filter.f.required 1; git config filter.f.smudge '{meanwhile}; false'")
    with pytest.raises(GitFailed, match="filter"):
        advance(own)
    assert_files(own, OLD | edits)
    assert locks(own) == []


@pytest.mark.parametrize("has_links", [True, False])
def test_a_symbolic_link_is_a_link_again_after_an_undone_merge(own, monkeypatch, has_links):
    if not has_links:
        monkeypatch.setattr(os, "link", Mock(side_effect=OSError(errno.EXDEV, "another disk")))
    script = """
        ln -s z link; git add link; git commit -qm Link; cd ../source
        git fetch -q ../own; git reset -q --hard FETCH_HEAD; git rm -q link; git commit -qm Gone
        git rev-parse HEAD^ HEAD
    """
    own.old, own.new = sh(own.path, script).split()
    crash_after(own, "cp .git/index $index; rm link")
    asyncio.run(own.checkout.recover())
    assert str((own.path / "link").readlink()) == "z"


def test_a_crash_before_the_branch_has_moved_is_undone_but_for_staged_files(own):
    script = f"""
        cp .git/index $index; rm b z; printf new > b; printf new > z; git add b
        mkdir ../outside; printf new > ../outside/c; rm kind; ln -s ../outside kind; cd .git
        echo {own.new} > refs/heads/main.lock; : > HEAD.lock
        echo {own.old} > ORIG_HEAD.lock; echo crewlet > index.lock
    """
    crash_after(own, script)
    asyncio.run(own.checkout.recover())
    assert (own.path / "kind/c").read_text() == "new"
    (own.path / "kind").unlink()
    assert_files(own, {"b": "new", "gone": "old", "mine": "edit", "z": "old"})
    assert locks(own) == []


@pytest.mark.parametrize(
    ("then", "staged"),
    [
        ("git read-tree HEAD^; touch -t 200001010000 .git/index", ""),
        ("rm .git/index", ""),
        ("git add mine; touch -t 200001010000 .git/index $index", "mine"),
    ],
)
def test_a_crash_after_the_branch_has_moved_keeps_the_later_index(own, then, staged):
    crash_after(own, f"{MERGE}; cp .git/index $index; {then}; : > .git/index.lock")
    asyncio.run(own.checkout.recover())
    assert_files(own, NEW)
    assert sh(own.path, "git diff --cached --name-only") == staged
    assert locks(own) == ["index.lock"], "it is of the person's git"


def test_after_a_power_cut_the_files_are_completed_and_edits_stay(own, monkeypatch):
    cut = "printf n > a; rm slow; : > .git/index.lock; echo theirs > .git/HEAD.lock"
    edits = "printf typed > b; printf ne > z; git add z; : > z; rm -r kind; printf file > kind"
    crash_after(own, f"{MERGE}; {edits}; {cut}")
    monkeypatch.setattr(syscalls, "boot_id", lambda: "second")
    asyncio.run(own.checkout.recover())
    theirs = {"b": "typed", "kind": "file", "mine": "edit", "z": ""}
    assert_files(own, {"a": "new", "slow": "new"} | theirs)
    assert locks(own) == ["HEAD.lock"]


def test_nothing_is_put_back_while_an_earlier_merge_runs(tmp_path):
    journal = tmp_path / ".git" / JOURNAL
    journal.mkdir(parents=True)
    lock = os.open(journal.parent, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(GitFailed, match="an earlier merge still runs"):
            run_virtual(OwnCheckout(tmp_path, "main").recover)
    finally:
        os.close(lock)
    assert journal.exists()


def test_a_merge_from_a_linked_tree_reaches_the_main_one_with_the_commits_that_it_lacks(own):
    sh(own.path, "git worktree add -q ../linked")
    own.new = sh(own.path, "cd ../source; git commit -qm More --allow-empty; git rev-parse HEAD")
    own.checkout, linked = asyncio.run(checkouts_of(str(own.path.with_name("linked"))))
    assert (own.checkout.branch, linked.branch) == ("main", "linked")
    advance(own)
    assert_files(own, NEW)


def test_a_server_and_a_bare_repository_have_no_files_to_move(tmp_path):
    sh(tmp_path, "git init -q --bare --template=")
    for url in ("https://git.invalid/app", str(tmp_path)):
        assert asyncio.run(checkouts_of(url)) == []


def test_a_merge_reaches_files_whose_git_folder_is_elsewhere(own):
    sh(own.path, "git init -q --template= --separate-git-dir ../apart")
    (own.checkout,) = asyncio.run(checkouts_of(str(own.path)))
    advance(own)
    assert_files(own, NEW)


@pytest.mark.parametrize("paths", [[], ["Makefile"]])
@virtual
async def test_work_that_changes_a_protected_file_needs_a_person(monkeypatch, paths):
    for name in ("_undone_commits", "_restored_undone_work", "_files_only_in_history", "quotes_of"):
        monkeypatch.setattr(findings, name, AsyncMock(return_value=()))
    monkeypatch.setattr(findings, "_protected_changes", AsyncMock(return_value=paths))
    runner = AsyncMock()
    runner.spec = Mock(tests=())
    found = await findings.with_findings(PASS, runner, Mock(changes=paths))
    assert ("Makefile" in found.doubt, bool(found.doubt)) == (bool(paths), bool(paths))
