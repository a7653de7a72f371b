"""Random tasks with pushes, questions, claims and kills of the node. Git judges the end."""

# ruff: noqa: F811 - a fixture of another file
import json
import random
from itertools import count

import pytest

from tests.doubles import Failure
from tests.features.landing.checks.relay import (
    FINISH,
    SEATS,
    ask,
    decide,
    offers,
    on_main,
    push,
    relay,  # noqa: F401
    update,
)
from tests.features.landing.checks.shop import running

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(900)]

WAYS = ("task", "task", "chat", "item", "question", "question on an item")
SEEDS = [0, 1, *(pytest.param(seed, marks=pytest.mark.campaign) for seed in range(2, 20))]


class Task:
    """`files` has the name that each of its jobs pushes."""

    def __init__(self, relay, chance, name, key):
        self._relay = relay
        self._chance = chance
        self._names = (f"{name}-{number}" for number in count())
        self._claim = update(key, state="done") if key else FINISH
        self._slips = chance.choice([0, 0, 0.3])
        self.files = {}

    def job(self, depth=0, says="That is all."):
        chance = self._chance
        name = next(self._names)
        calls = push(name, "BUG" if chance.random() < self._slips / 3 else "fine")
        calls *= chance.random() < 0.8
        calls += self._claim * (chance.random() >= self._slips)
        questions = chance.choice([(1, 1, 2), (0, 0, 1), (0,)][depth])
        for seat in chance.sample(["qa", "lead"], questions):
            calls += ask(seat, self._relay.job(says=self.job(depth + 1, says)))
        is_refused = chance.random() < self._slips
        job = self._relay.job(calls, says=Failure(400, "content_filter") if is_refused else says)
        self.files[job] = name
        return job


def start(shop, relay, chance, number, way, keys):
    key = next(keys) if "item" in way else ""
    task = Task(relay, chance, f"t{number}", key if way == "item" else "")
    if "question" in way:
        closing = relay.job(update(key, state="done") if key else [])
        seat, job = "lead", relay.job(ask("dev", task.job(says=closing)))
    else:
        seat, job = "dev", task.job()
    if key:
        shop.write("work.new", title="Some work", body=job, assignee=seat)
    else:
        shop.call("send", handle=seat, text=job, conversation="c" * (way == "chat"))
    return task


def is_quiet(shop):
    """A reply is sent before its question leaves the mailbox, so two rounds miss none."""
    turns = len(shop.call("events", type="agent_turn_completed", last=500))
    if any(shop.call("inbox.peek", handle=seat) for seat in [*SEATS, *SEATS]):
        return False
    return turns == len(shop.call("events", type="agent_turn_completed", last=500))


def forgotten(shop, refused):
    """The passed commits that are not in main, not refused, and on no branch of the report."""
    [report] = shop.call("report", history=False)
    shown = json.dumps([report["needs_you"], report["stuck"]]).lower()
    checked = shop.call("events", type="work_checked", last=500)
    found = []
    for commit in {one["head"] for one in checked if one["verdict"] in ("passed", "merged")}:
        names = shop.git("dev", f"git branch --contains {commit} --format='%(refname:short)'")
        names = set(names.split())
        # An item's branch ends in its key, by which the report names it.
        is_named = any(name.rpartition("/")[2] in shown for name in names)
        if not (is_named or names & {"main", *refused}):
            found.append((commit, names))
    return found


@pytest.mark.certifies(1940, 1941, 1945)
@pytest.mark.parametrize("seed", SEEDS)
def test_no_task_is_merged_in_part_and_no_passed_commit_is_forgotten(relay, seed):
    chance = random.Random(seed)
    keys = (f"ENG-{number}" for number in count(1))
    with running(SEATS) as shop:
        ways = enumerate(chance.sample(WAYS, len(WAYS)))
        tasks = [start(shop, relay, chance, number, way, keys) for number, way in ways]
        for jobs in sorted(chance.sample(range(2, 18), 2)):
            shop.wait(lambda n=jobs: sum(map(bool, relay.requests.values())) >= n, 300)
            shop.restart()
        shop.wait(lambda: is_quiet(shop), 400)
        refused = set()
        for offer in offers(shop):
            if word := chance.choice(["yes", "no", ""]):
                decide(shop, offer, word)
                refused |= {offer["branch"]} if word == "no" else set()
        try:
            shop.wait(lambda: not forgotten(shop, refused))
        finally:
            print(forgotten(shop, refused), shop.text("report"))
            print(shop.git("dev", "git log --all --graph --oneline --decorate"))
        listing = shop.git("dev", "git log --all --format= --name-only")
        pushed = {name.removesuffix(".txt") for name in listing.split()}
        assert len(pushed) > len(WAYS)
        # A person decides only at the end, so each merge must have all commits of its task.
        for merge in shop.git("dev", "git rev-list --first-parent main").split():
            merged = on_main(shop, merge)
            for files in ({*task.files.values()} & pushed for task in tasks):
                assert files <= merged or not files & merged, merge
