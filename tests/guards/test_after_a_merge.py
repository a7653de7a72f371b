"""A branch that goes on after its merge keeps its later work, and brings back nothing else."""

import asyncio
import fnmatch
import subprocess

import pytest

from crewlet.agents.workspaces.branches import merged
from crewlet.agents.workspaces.branches.merged import (
    MergedWork,
    copy_glob,
    copy_name,
    restart_branch,
)
from crewlet.agents.workspaces.git import GitFailed
from crewlet.turns.contract.branch import MergeRecord

pytestmark = [pytest.mark.real, pytest.mark.quick]

COMMITS = {  # its parents, and its files
    "root": ("", "a=0"),
    "half": ("root", "a=1"),
    "head": ("half", "a=1 b=1"),
    "moved": ("root", "a=0 c=1"),
    "merge": ("moved head", "a=1 b=1 c=1"),
    "merge-edited": ("merge", "a=2 b=1 c=1"),
    "squash": ("moved", "a=1 b=1 c=1"),
    "edited": ("squash", "a=2 b=1 c=1"),
    "partial": ("moved", "a=1 c=1"),
    "completed": ("partial", "a=1 b=1 c=1"),
    "more": ("head", "a=1 b=1 d=1"),
    "twice": ("more", "a=1 b=1 d=2"),
    "undone": ("head", "a=0 b=1"),
    "known": ("head", "a=1 b=1 c=1"),
    "amended": ("root", "a=1 d=1"),
    "updated": ("more moved", "a=1 b=1 c=1 d=1"),
    "pulled": ("more squash", "a=1 b=1 c=1 d=1"),
    "resolved": ("more moved", "a=1 b=1 c=1 d=7"),
    "fresh": ("squash", "a=1 b=1 c=1 d=1"),
}
REF = "refs/heads/work"


class History:
    def __init__(self, path):
        self.path = path
        self.git("init", "--bare", "--template=")
        lines = []
        for name, (parents, files) in COMMITS.items():
            lines += [f"commit refs/heads/{name}", "committer Dev <dev@example.com> 1 +0000"]
            lines += [f"data {len(name)}\n{name}"]
            lines += map(
                "{} refs/heads/{}".format, ("from", "merge"), parents.split(), strict=False
            )
            lines += ["deleteall", *(f"M 644 inline {f[0]}\ndata 1\n{f[2]}" for f in files.split())]
        self.git("fast-import", input="\n".join([*lines, ""]))
        self.ids = dict(zip(COMMITS, self.git("rev-parse", *COMMITS).split(), strict=True))

    def git(self, *words, **options):
        return subprocess.check_output(
            ["git", "--git-dir", self.path, *words], text=True, **options
        )

    def files(self, commit):
        lines = self.git("grep", "--no-line-number", ".", commit).split()
        return " ".join("=".join(line.split(":")[1:]) for line in lines)

    def work(self, merge="squash", base=""):
        record = MergeRecord(self.ids["head"], self.ids[merge])
        return MergedWork(self.path, record, self.ids[base or merge])


@pytest.fixture(scope="module")
def history(tmp_path_factory):
    return History(tmp_path_factory.mktemp("history"))


class Remote:
    def __init__(self, tip, refused=""):
        self.refs = {REF: tip}
        self.refused = refused

    async def push(self, branch, old, new):
        ref = f"refs/heads/{branch}"
        assert self.refs.get(ref, "") == old
        if ("create" if not old else "force" if new else "delete") in self.refused:
            raise GitFailed("protected")
        self.refs = {name: id for name, id in (self.refs | {ref: new}).items() if id}

    async def fetch(self, branch):
        return self.refs

    def restart(self, work):
        refs, notes = asyncio.run(restart_branch(self, self.refs | {"other": "1"}, "work", work))
        assert refs == self.refs | {"other": "1"}
        return " ".join(notes)


@pytest.mark.parametrize(
    ("tip", "merge", "base", "files", "copied_for"),
    [
        ("head", "squash", "", "", ""),
        ("half", "squash", "", "", ""),
        ("known", "squash", "", "", ""),
        ("head", "squash", "edited", "", ""),
        ("head", "partial", "completed", "", ""),
        ("head", "partial", "", "", "may lack"),
        ("head", "squash", "moved", "", "may lack"),
        ("twice", "squash", "edited", "a=2 b=1 c=1 d=2", ""),
        ("undone", "squash", "", "a=0 b=1 c=1", ""),
        ("updated", "squash", "", "a=1 b=1 c=1 d=1", ""),
        ("pulled", "squash", "", "a=1 b=1 c=1 d=1", ""),
        ("amended", "squash", "", "a=1 b=1 c=1 d=1", "rewritten"),
    ],
)
def test_only_the_later_work_stays_and_what_may_be_lost_is_copied(
    history, tip, merge, base, files, copied_for
):
    remote = Remote(tip := history.ids[tip])
    notes = remote.restart(history.work(merge, base))
    new = remote.refs.pop(REF, "")
    assert (new and history.files(new)) == files
    assert ("is not merged" in notes) == bool(files)
    assert remote.refs == ({f"{REF}-at-{tip[:7]}": tip} if copied_for else {})
    assert copied_for in notes
    if new:
        assert history.git("log", "-1", "--format=%an %at", new) == "Dev 1\n"


@pytest.mark.parametrize(
    ("tip", "merge", "base"),
    [
        ("more", "merge", ""),
        ("fresh", "squash", "edited"),
        ("moved", "squash", ""),
        ("amended", "squash", "moved"),
        ("undone", "squash", "edited"),
        ("resolved", "squash", ""),
        ("", "squash", ""),
    ],
)
def test_a_branch_stays_if_it_is_current_or_cannot_be_moved_whole(history, tip, merge, base):
    remote = Remote(tip := history.ids.get(tip, ""))
    assert (remote.restart(history.work(merge, base)), remote.refs) == ("", {REF: tip})


@pytest.mark.parametrize(
    ("tip", "refused", "left", "note"),
    [
        ("amended", "create", "amended", "could not be copied"),
        ("more", "force", "more", "could not be replaced"),
        ("head", "delete", "squash", ""),
    ],
)
def test_a_refused_push_loses_no_commit(history, tip, refused, left, note):
    remote = Remote(history.ids[tip], refused)
    assert note in remote.restart(history.work())
    assert remote.refs == {REF: history.ids[left]}


def test_a_later_edit_does_not_make_merged_work_look_lost(history):
    assert asyncio.run(history.work("merge", "merge-edited").is_on_base())


@pytest.mark.parametrize(("tip", "is_moved"), [("more", True), ("twice", False)])
def test_a_long_branch_is_not_copied_commit_by_commit(history, tip, is_moved, monkeypatch):
    monkeypatch.setattr(merged, "MAX_COMMITS", 1)
    work = history.work()
    assert bool(asyncio.run(work.rebased(history.ids[tip], work.base))) == is_moved


def test_a_copy_is_found_again_and_no_branch_of_a_person(history):
    names = [copy_name("work", history.ids["head"]), "work-at-weekend", "work"]
    assert fnmatch.filter(names, copy_glob("work")) == names[:1]
