"""Random days on a real node, with a person who uses their repository as people do.

Each commit adds files of its own, so plain git can say whose work a branch has.
"""

import itertools
import random

import pytest

from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.features.landing.checks.shop import (
    call,
    claim,
    make_repository,
    run,
    running,
    unclaimed,
    work,
)
from tests.features.landing.checks.test_own_work import restore

ITEMS = 5
PUSH = call("workspace_push", message="Do the work", force=True)
CATCH_UP = (
    "true",
    "git merge origin/main",
    "git pull --no-rebase origin main",
    "git rebase origin/main",
)
SETTINGS = ("core.autocrlf true", "merge.verifySignatures true", "core.excludesFile ~/ignored")
COMMIT = "echo N > N-a; echo N > N-b; git add N-?; git commit -qm N"
ACTS = {
    "commit": COMMIT,
    "amend": "git rm -q $(git diff --name-only HEAD~ HEAD | head -1); "
    "git commit -q --amend --allow-empty -m N",
    "reset": "git reset -q --hard HEAD~",
    "rebase": f"{COMMIT}; git rebase -q --onto HEAD~2 HEAD~",
    "switch": f"git switch -qc N; {COMMIT}",
    "rename": f"git switch -qc N; {COMMIT}; git branch -m N-renamed",
    "detach": "git switch -q --detach",
    "stash": "echo N >> hello.txt; git stash -q",
}


class Person:
    """Works in `folder`. If the node's `repository` is another, they force-push to it."""

    def __init__(self, folder, repository, rng):
        self.folder = folder
        self.repository = repository
        self.rng = rng
        self.names = (f"person-{number}" for number in itertools.count())
        self.taken_off = set()
        self.remember()

    def git(self, script):
        return sh(self.repository, script)

    def commits(self):
        return set(self.git("git rev-list main").split())

    def other_refs(self):
        refs = self.git("git for-each-ref").splitlines()
        return [one for one in refs if "/crewlet/" not in one and not one.endswith("/main")]

    def remember(self):
        self.main = self.git("git rev-parse main")
        self.refs = self.other_refs()

    def act(self, name=""):
        name = name or self.rng.choice([*ACTS, "amend", "reset", "set"])
        print("the person does:", name)
        assert self.git("git rev-parse main") == self.main
        before = self.commits()
        if name == "set":
            sh(self.folder, f"git config --global {self.rng.choice(SETTINGS)}")
            return
        if name == "amend" and not self.git("git diff main~ main"):
            name = "commit"
        script = ACTS[name].replace("N", next(self.names))
        if self.repository != self.folder:
            script = f"git fetch -q; git reset -q --hard origin/main; {script}; git push -qf --all"
        sh(self.folder, f"git switch -q main; {script}")
        self.taken_off |= before - self.commits()
        self.remember()

    def expect(self, files):
        """Since the person's last act, main has got one merge with these files, or nothing."""
        assert self.other_refs() == self.refs
        assert not self.taken_off & self.commits()
        assert self.git(f"git rev-parse {'main~' if files else 'main'}") == self.main
        assert self.git(f"git diff --name-only {self.main} main").split() == sorted(files)
        history = self.git(f"git log --format= --name-only {self.main}..main")
        assert set(history.split()) == set(files)
        assert {name: self.git(f"git show main:{name}") for name in files} == files
        assert sh(self.folder, "git status --short") == ""
        self.remember()


class Day:
    def __init__(self, shop, person, rng):
        self.shop = shop
        self.person = person
        self.rng = rng
        self.number = 0
        self.names = (f"work-{number}" for number in itertools.count())

    def turn(self, command, *end, verb="work.set", **args):
        """The person also acts between the agent's edit and its push."""
        print("the agent runs:", command, args)
        key = f"ENG-{self.number}"
        turns = len(self.shop.events(key, "agent_turn_completed"))
        self.shop.plans[key] = [run(command), lambda key: self.person.act() or PUSH, *end, "Done."]
        self.shop.write(verb, **args)
        self.shop.after(key, turns + 1)
        return key

    def begin(self, seat):
        self.number += 1
        name = next(self.names)
        key = self.turn(f"echo first > {name}", verb="work.new", title=name, assignee=seat)
        self.person.expect({})
        return key, name

    def lose_an_item(self, seat):
        backup = self.shop.folder / "backup"
        self.shop.text("backup", str(backup))
        self.begin(seat)
        restore(self.shop, backup)
        self.number -= 1

    def item(self, *, after_restore):
        seat, other = self.rng.sample(["one", "two", "asks"], 2)
        self.person.act()
        if after_restore:
            self.lose_an_item(seat)
        key, first = self.begin(seat)
        self.person.act()
        correct = (first, {"comment": "That is wrong."})
        second, change = self.rng.choice([correct, (next(self.names), {"assignee": other})])
        command = f"{self.rng.choice(CATCH_UP)}; echo second > {second}"
        self.turn(command, claim(), key=key, **change)
        if "comment" in change or change["assignee"] == "asks":  # words make `auto` ask too
            self.person.expect({})
            self.person.act()
            self.shop.say(key, "yes")
            self.shop.wait(lambda: self.shop.item(key)["state"] != "review")
        print(self.shop.branch(key)["check"])
        self.person.expect({first: "first"} | {second: "second"})

    # -- work that must not land by itself ---------------------------------------------

    def file(self, seat, *steps):
        self.number += 1
        key = f"ENG-{self.number}"
        self.shop.plans[key] = list(steps)
        self.shop.write("work.new", title="Some work", assignee=seat)
        self.shop.after(key)
        return key

    def expect_request(self, key):
        self.shop.wait(lambda: self.shop.waiting(key) or self.shop.item(key)["state"] == "done")
        self.person.expect({})

    def gives_up(self):
        first = work(f"touch BUG {next(self.names)}")
        self.expect_request(self.file("one", *first, *unclaimed("rm BUG"), "It is NOT finished."))

    def slips(self):
        """The agent squashes onto a newer base, which undoes the person's commit."""
        squash = f"git reset -q --soft origin/main; touch {next(self.names)}"
        key = self.file("two", *unclaimed(f"touch {next(self.names)}"))
        self.person.act("commit")
        self.shop.plans[key] = [run(squash), PUSH, claim(), "Squashed."]
        self.shop.write("work.comment", key=key, text="Squash it")
        self.shop.after(key, 2)
        self.expect_request(key)

    def takes_a_yes_back(self, how):
        """The agent claims the same commit again, and only the next yes merges it."""
        name = next(self.names)
        key = self.file("one", *work(f"echo mine > {name}", "review"), claim(), "It is right.")
        self.person.act("commit")
        hold = self.person.folder.parent / "gate/hold"
        hold.touch()
        self.shop.say(key, "yes")
        self.shop.text(*how, key, "Do not merge this")
        hold.unlink()
        self.shop.after(key, 2)
        self.expect_request(key)
        self.shop.say(key, "yes")
        self.shop.reaches(key, "done")
        self.person.expect({name: "mine"})

    def refuses(self):
        self.takes_a_yes_back(["refuse"])

    def comments(self):
        self.takes_a_yes_back(["work", "comment"])


def days():
    return [pytest.param(n, marks=[pytest.mark.campaign] if n >= 4 else []) for n in range(24)]


@needs_bwrap
@pytest.mark.real
@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.certifies(980, 985, 986, 987, 988, 1311, 1313, 1340)
@pytest.mark.parametrize("seed", days())
def test_each_merge_adds_its_items_work_and_nothing_else(seed, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "ignored").write_text("packages/\n")
    folder = repository = tmp_path / "app"
    make_repository(folder, "true")
    sh(folder, f"for n in $(seq 30); do {COMMIT.replace('N', 'old-$n')}; done")
    if seed % 2:
        repository = tmp_path / "app.git"
        sh(folder, f"git clone -q --bare . {repository}; git remote add origin {repository}")
    setup = "mkdir -p packages; touch packages/x; echo installed >> hello.txt"
    (gate := tmp_path / "gate").mkdir()
    check = f"while [ -e {gate}/hold ]; do sleep 0.05; done; test ! -e BUG"
    auto = {"repo": str(repository), "setup": setup, "check": check, "merge": "auto"}
    auto["read"] = [str(gate)]
    rng = random.Random(seed)
    with running({"one": auto, "two": auto, "asks": auto | {"merge": "ask"}}) as shop:
        day = Day(shop, Person(folder, repository, rng), rng)
        restored = rng.randrange(ITEMS)
        troubles = rng.sample([day.gives_up, day.slips, day.refuses, day.comments], 4)
        for number in range(ITEMS):
            day.item(after_restore=number == restored)
            if troubles:
                troubles.pop()()
