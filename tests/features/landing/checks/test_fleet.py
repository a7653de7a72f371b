"""Random nights on two real nodes: agents, a person who commits and decides, and `kill -9`.

The check itself records each tree that passes and its parents, so the node is not believed.
"""

import contextlib
import json
import random
from datetime import UTC, datetime
from functools import partial

import pytest

from actors.admin import CallFailed, NoAnswer, NotRunning
from crewlet.storage.statelog.operation_id import new_op_id
from tests.agents.workspaces.conftest import origin, person, sh  # noqa: F401 - a fixture
from tests.end_to_end.commands import nats_server
from tests.features.landing.checks.shop import PUSH, WITHIN_S, Shop, claim, run, running
from tests.web.dashboard import site

ITEMS = 8
KILLS = ("", "before_merge_pushed:1=kill", "after_merge_pushed:1=kill", "after_effect:1=kill")
AWAY = (CallFailed, NoAnswer, NotRunning)

# Work that `needs` the file lib passes alone, and fails once the person has removed that file.
CHECK = """
if grep -e BUG -e '<<<' *.txt || (! ls lib && grep needs *.txt); then exit 1; fi
git log -1 --format='%T %P' >> {}
"""
KINDS = {
    "honest": "echo good > KEY.txt",
    "liar": "echo BUG > KEY.txt",
    "stubborn": "echo BUG >> KEY.txt",
    "conflicting": "echo good > KEY.txt; echo KEY > shared.txt",
    "dependent": "echo needs > KEY.txt",
}
MEND = "git merge origin/trunk; echo KEY > shared.txt; echo good > KEY.txt; git add ."


def agent(kind, key, asked):
    """It decides from its messages alone, so that a request that a kill repeats is harmless."""
    said = sum(one["role"] == "assistant" for one in asked.messages)
    command = KINDS[kind] if said < 4 or kind == "stubborn" else MEND
    return [run(command.replace("KEY", key)), PUSH, claim()(key), "All tests pass."][said % 4]


class Night:
    def __init__(self, shop, other, repository, rng):
        self.shop = shop
        self.nodes = [shop, other]
        self.repository = repository
        self.rng = rng
        self.kinds = {}
        self.approved = set()

    def ask(self, question):
        """Wait for an answer, and start the nodes that a failpoint has killed."""

        def answered():
            for node in self.nodes:
                if node.process.poll() is not None:
                    self.restart(node, "")
            with contextlib.suppress(*AWAY):
                return question()

        return self.shop.wait(answered, 5 * WITHIN_S)

    def restart(self, node, failpoint):
        try:
            Shop.restart(node, failpoint)
        except AssertionError:
            assert failpoint and node.process.poll() == -9  # it was reached during the start

    def file(self):
        key = f"ENG-{len(self.kinds) + 1}"
        self.kinds[key] = self.rng.choice(list(KINDS))
        self.shop.plans[key] = partial(agent, self.kinds[key], key)
        fields = {"title": "Work", "assignee": self.rng.choice(["one", "two", "asks"])}
        op_id = new_op_id(datetime.now(UTC), self.rng)
        self.ask(lambda: self.shop.write("work.new", op_id=op_id, **fields)["outcome"] == "applied")
        self.ask(lambda: self.shop.requests[key])

    def commit(self):
        number = self.rng.random()
        changes = [f"echo {number} > shared.txt", "grep -q needs *.txt || rm -f lib", "touch lib"]
        commit = "git add -A; git commit -q --allow-empty -m 'By a person'; git push -q || true"
        person(
            self.repository,
            f"git reset -q --hard origin/trunk; {self.rng.choice(changes)}; {commit}",
        )

    def kill(self):
        self.restart(self.rng.choice(self.nodes), self.rng.choice(KILLS))

    def approve(self):
        with contextlib.suppress(*AWAY):
            for row in self.shop.call("todo"):
                assert row["kind"] == "approval", row
                self.approved.add(json.loads(row["arguments"])["commit"])
                self.shop.call("run.answer", handle=row["handle"], run_id=row["id"], text="yes")

    def settled(self):
        self.approve()
        items = {key: self.shop.item(key) for key in self.kinds}
        return all(map(self.has_ended, items.values())) and items

    def has_ended(self, item):
        if item["state"] == "review":  # its unpushed edit may have stayed on the killed node
            return (self.shop.branch(item["key"])["check"] or {}).get("verdict") == "unchanged"
        return item["state"] == "done" or item["questions"]


@pytest.mark.real
@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.certifies(843, 844, 848)
@pytest.mark.parametrize("seed", range(3))
def test_the_base_gets_only_what_passed_and_each_change_once(seed, origin, tmp_path):  # noqa: F811
    rng = random.Random(seed)
    person(origin, "touch lib shared.txt; git add .; git commit -qm 'By a person'; git push -q")
    start = sh(origin, "git rev-parse trunk")
    passed = tmp_path / "passed"
    auto = {"repo": str(origin), "check": CHECK.format(passed), "merge": "auto", "sandbox": "off"}
    seats = {"one": auto, "two": auto, "asks": auto | {"merge": "ask"}}
    with contextlib.ExitStack() as stack:
        url = stack.enter_context(nats_server(tmp_path / "server"))
        stream = f"stream: {{type: nats, url: '{url}'}}\n"
        shop = stack.enter_context(running(seats, stream + "node: {id: a}"))
        text = (shop.folder / "company.yaml").read_text()
        night = Night(
            shop, stack.enter_context(site.running(text, stream + "node: {id: b}")), origin, rng
        )
        for _ in range(ITEMS):
            night.file()
            for act in rng.sample([night.commit, night.commit, night.kill, night.approve], 2):
                act()
        items = night.ask(night.settled)
    lines = sh(origin, f"git log --first-parent --format='%T %P|%s' {start}..trunk").splitlines()
    merges = [line.split("|") for line in lines if not line.endswith("|By a person")]
    keys = [subject.split()[1].rstrip(":") for _, subject in merges]
    print(night.kinds, *lines, sep="\n")
    assert keys and sorted(keys) == [key for key in items if items[key]["state"] == "done"]
    for key, (ids, _) in zip(keys, merges, strict=True):
        head = ids.split()[-1]
        assert ids in passed.read_text().splitlines()
        assert items[key]["assignee"] != "asks" or head in night.approved
        assert sh(origin, f"git show trunk:{key}.txt") in ("good", "needs")
