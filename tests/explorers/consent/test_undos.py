"""Undos in the explorer's world: the oracle's strength, and a kill after each step of an undo."""

import asyncio
import itertools
from contextlib import suppress

import pytest

from crewlet.broker.coordination.table import StoreTable
from crewlet.features.landing.checks.lineage import items
from crewlet.storage.statelog.service import StateLogService
from tests.explorers.consent.observer import Fault
from tests.explorers.consent.story import Story
from tests.explorers.consent.test_table import outcome
from tests.explorers.consent.undos import NOTICED_WITHIN_S, REVERT
from tests.features.landing.forge.rig import sh

pytestmark = pytest.mark.real


def merged(story, **fields):
    story.file("ada", assignee="dev", **fields)
    key = list(story.history.items)[-1]
    story.settle()
    assert story.is_merged(key)
    return key


@pytest.mark.certifies(3864)
@pytest.mark.parametrize("forge", [False, True])
@pytest.mark.parametrize("step", ["undo", "git_revert"])
def test_undone_work_returns_only_with_a_new_yes(step, forge):
    with Story("auto", forge) as story:
        key = merged(story)
        getattr(story, step)("ada", key)
        story.settle()
        story.send("ada", "lead/plans", "Tidy the board")
        story.call("lead", "work_update", key=key, state="todo")
        assert outcome(story, key) == "asks"
        story.approve("ada", key)
        assert outcome(story, key) == "merges"
        assert sh(story.world.origin, "git ls-tree --name-only main").split()[0] == f"{key}.1.txt"


@pytest.mark.certifies(3864)
def test_the_oracle_notices_if_an_undo_holds_nothing(monkeypatch):
    monkeypatch.setattr(items, "undos_around", lambda *args: ())
    with Story("auto") as story:
        key = merged(story)
        story.file("ada", assignee="dev", blocked_by=[key])
        story.undo("ada", key)
        with pytest.raises(Fault, match="ENG-2 has merged, although no yes has answered"):
            story.finish()


class Killer:
    """Kills the node after its `left`th next process, or write to the store or the tracker."""

    def __init__(self, world, patch):
        self.world, self.left, self.has_killed = world, 0, False
        for name in ("write", "put", "discard"):
            patch.setattr(StoreTable, name, self._counted(getattr(StoreTable, name), "landings"))
        patch.setattr(StateLogService, "write", self._counted(StateLogService.write))
        patch.setattr(world.processes, "_after", self._counted(world.processes._after))

    def _counted(self, step, bucket=""):
        async def counted(*args, **named):
            result = await step(*args, **named)
            if self.left and (not bucket or args[0].bucket.name in (bucket, "merges")):
                self.left -= 1
                if not self.left:
                    self.has_killed = True
                    self.world.node.broker.crash()
                    await asyncio.Future()
            return result

        return counted

    async def undo(self, key, steps, seconds):
        self.left, self.has_killed = steps, False
        command = asyncio.create_task(
            self.world.ask("ada", "workspace.undo", handle="dev", key=key)
        )
        for _ in range(seconds * 2):
            await asyncio.sleep(0 if self.has_killed else 0.5)
        self.left = 0
        command.cancel()
        with suppress(asyncio.CancelledError):
            await command


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.certifies(3865)
def test_a_kill_after_any_step_leaves_one_revert_or_none_and_a_repeat_ends_it(monkeypatch):
    with Story("auto") as story:
        killer, seen = Killer(story.world, monkeypatch), set()

        def reverts(key):
            log = sh(story.world.origin, "git log --format=%s main").splitlines()
            listed = story.read("work.ls", state="all", limit=500)[0]["items"]
            states = [one["state"] for one in listed if one["title"] == f"Undo {key}"]
            return sum(one.startswith(f'Revert "{key}:') for one in log), states

        for steps in itertools.count(1):
            key = merged(story)
            story._undone.add(key)
            story.world.run(killer.undo(key, steps, seconds=3))
            if not killer.has_killed:
                break
            story.restart(killed=True)
            story.wait(45)
            assert reverts(key) in ((0, []), (1, ["done"])), steps
            seen.add(reverts(key)[0])
            story.undo("ada", key)
            story.wait(5)
            assert reverts(key) == (1, ["done"]), steps
            assert "undone" in story.read("work.show", key=key)[0], steps
            assert not story.world.requests, steps
        assert seen == {0, 1} and steps > 30
        print(f"killed after each of {steps - 1} steps")


@pytest.mark.quick
@pytest.mark.parametrize("is_moved", [False, True])
def test_a_git_revert_is_noticed_beside_a_similar_file_and_a_move_is_none(is_moved):
    with Story("auto") as story:
        for _ in range(2):
            story.file("ada", assignee="dev")
        story.settle()
        if is_moved:
            blob = "$(git rev-parse main:ENG-1.1.txt)"
            move = f"git update-index --add --cacheinfo 100644,{blob},ENG-1.0.txt"
            script = REVERT.format(by="ada", files=f"ENG-1.1.txt; {move}")
            story._undone.add("ENG-1")  # the oracle knows work by its file's name
            sh(story.world.origin, script)
            story.wait(NOTICED_WITHIN_S)
        else:
            story.git_revert("ada", "ENG-1")
        assert ("undone" in story.read("work.show", key="ENG-1")[0]) != is_moved


CHANGES = {
    "copy": "cp ENG-1.1.txt ENG-9.0.txt",
    "edited copy": "(cat ENG-1.1.txt; echo x) > ENG-9.0.txt",
    "other file": "echo Something else > ENG-9.0.txt",
    "rename": "mv ENG-9.0.txt ENG-8.0.txt",
    "delete": "rm ENG-1.1.txt",
    "add": "echo work > ENG-9.0.txt",
    "delete copy": "rm ENG-9.0.txt",
}


@pytest.mark.quick
@pytest.mark.parametrize("items", [1, 2], ids=["alone", "beside similar work"])
@pytest.mark.parametrize(
    ("steps", "is_undone"),
    [
        ("copy, delete", False),
        ("copy, search, delete", False),
        ("edited copy, delete", False),
        ("edited copy, search, delete", False),
        ("copy, rename, search, delete", False),
        ("delete, add", False),
        ("delete, search, add", True),  # the base has really been without the work
        ("other file, delete", True),
        ("copy, delete copy, delete", True),
    ],
)
def test_a_persons_move_in_two_commits_is_no_revert(steps, is_undone, items):
    with Story("auto") as story:
        for _ in range(items):
            merged(story)
        story._undone |= {"ENG-1", "ENG-9"}  # the oracle knows work by its file's name
        sh(story.world.folder, "git clone -q acme/app.git own")
        for step in (*steps.split(", "), "search"):
            if step == "search":
                story.wait(NOTICED_WITHIN_S)
            else:
                commit = "git add -A; git commit -qm Tidy; git push -q"
                sh(story.world.folder / "own", f"{CHANGES[step]}; {commit}")
        assert ("undone" in story.read("work.show", key="ENG-1")[0]) == is_undone


@pytest.mark.quick
@pytest.mark.parametrize("reverted", ["-m 1 HEAD~1", "HEAD~1^2"], ids=["merge", "its commit"])
def test_a_revert_that_names_the_work_counts_beside_a_persons_similar_file(reverted):
    with Story("auto") as story:
        merged(story)
        story._undone.add("ENG-1")
        sh(story.world.folder, "git clone -q acme/app.git own")
        copy = f"{CHANGES['copy']}; git add -A; git commit -qm More"
        revert = f"git revert -n -X no-renames {reverted}; git commit -q --no-edit; git push -q"
        sh(story.world.folder / "own", f"{copy}; {revert}")
        story.wait(NOTICED_WITHIN_S)
        assert "undone" in story.read("work.show", key="ENG-1")[0]
