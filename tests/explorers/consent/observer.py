"""Keeps the history of a story up to date with the tracker, and has each merge judged at once."""

from collections import Counter

from tests.explorers.consent import oracle
from tests.explorers.consent.history import History
from tests.explorers.consent.plan_oracle import Plans
from tests.explorers.consent.world import World

STEP_S = 1.37
"""Over a second, in which a forge counts, and no divisor of the node's periods."""


class Fault(AssertionError):
    """The node has done what the people of the story did not mean."""


class Observer:
    def __init__(self, mode, forge=False):
        self.history = History(mode)
        self.plans = Plans(self.history)
        self.tally = Counter()
        self.world = World(mode, forge, self.history.tick, self._judge_merge)
        self._faults = []
        self._waited_until = 0
        self._changes_since = ""
        self._turn_of = {}

    def __enter__(self):
        return self

    def __exit__(self, *error):
        self.world.close()

    def read(self, verb, /, **args):
        return self.world.run(self.world.ask("ada", verb, **args))

    def wait(self, seconds=STEP_S):
        self.history.calls.append((self._waited_until, self.history.now))
        self.world.run(self.world.wait(seconds))
        self._waited_until = self.history.now
        self.world.run(self._take_changes())
        for request in self.world.requests.values():
            if why := self.plans.why_forbidden(request.turn, set(request.asked.tools)):
                raise Fault(why)
            self.plans.note_turn(request.turn, set(request.asked.tools))
        self.plans.step_began = self.history.now
        if errors := self._faults + self.world.model.errors:
            raise errors[0]

    async def _take_changes(self):
        """Note each changed field, with the person or the turn that has changed it."""
        (page,) = await self.world.ask("ada", "work.changes", since=self._changes_since)
        changes = [
            x for x in page["changes"] if _number(x["position"]) > _number(self._changes_since)
        ]
        filings = set()
        for one in changes:
            by, key, name = one["by"], one["key"], one["field"]
            turn = self._turn_of.get(by)
            if name == "created":
                filings.add(one["position"])
                self.history.filed(by, turn, key)
                self.plans.filed(by, turn, key)
            elif name not in ("comment", "purged", "undo", "undone", "restored"):
                is_new = one["position"] in filings
                self.history.changed(by, turn, key, name, one["old"], one["new"], is_new)
            self.plans.changed(by, turn, key, name, one["new"])
            self._changes_since = one["position"]

    async def _judge_merge(self, names):
        await self._take_changes()
        for place, version in sorted(map(work_of, names), key=lambda work: -work[1]):
            if version > self.history.work[place].merged:
                if why := oracle.why_forbidden(self.history, place, version):
                    self._faults.append(Fault(f"{place} has merged, although {why}"))
                self.history.work[place].merged = version
                self.history.work[place].merged_at = self.history.tick()
                self.history.act("", "yes", place, certain=False, shown=self._all_words())
                self.tally["merges"] += 1

    def _all_words(self):
        return " ".join(" ".join(one.text.split()) for one in self.history.acts)

    def is_merged(self, place):
        work = self.history.work[place]
        return 0 < work.pushed == work.merged


def file_of(place, version):
    """Each version of a place's work adds one file, so the base shows what has merged."""
    return f"{place.replace('/', '+')}.{version}.txt"


def work_of(name):
    place, version, _ = name.split(".")
    return place.replace("+", "/"), int(version)


def works_in(review):
    return sorted((work_of(file["path"]) for file in review["files"]), reverse=True)


def _number(position):
    return int(position.rpartition(":")[2] or 0)
