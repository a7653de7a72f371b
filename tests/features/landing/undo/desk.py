"""A person at the terminal of a shop, whose repository is their own checkout."""

import contextlib
import json

import pytest

from crewlet.cli.app import app
from crewlet.cli.common.runner import run_in
from crewlet.features.landing.checks.background import lander
from crewlet.features.landing.undo import feature
from tests.features.landing.checks import shop as shops
from tests.features.landing.checks.embedded import embedded

DEV = {"check": "sh check.sh", "merge": "auto", "sandbox": "off"}


class Desk:
    def __init__(self, shop, capfd):
        self.shop, self._capfd = shop, capfd

    def run(self, *words, code=0):
        """Return what a command prints, on one line."""
        self._capfd.readouterr()
        ended = run_in(app, (*words, "--data", str(self.shop.data)))
        printed = " ".join("".join(self._capfd.readouterr()).split())
        assert ended == code, printed
        return printed

    def preview(self, key):
        return json.loads(self.run("undo", key, "--dry-run", "-o", "json"))

    def undo(self, key, *words, code=0):
        printed = self.run("undo", key, *words, "--yes", code=code)
        self.skip_keys()
        return printed

    def skip_keys(self):
        """The item of a revert has taken a key."""
        [listed] = self.shop.call("state.read", verb="work.ls", args={"state": "all"})
        self.shop._numbers = iter(range(len(listed["items"]) + 1, 1000))

    def merged(self, command, seat="dev", **fields):
        key = self.shop.file(seat, *shops.work(command), **fields)
        self.shop.reaches(key, "done")
        self.shop.after(key)
        return key

    def reopen(self, key, *steps, **fields):
        turns = len(self.shop.events(key, "agent_turn_completed"))
        self.shop.plans[key] = list(steps)
        self.shop.write("work.set", key=key, state="todo", **fields)
        self.shop.after(key, turns + 1)

    def merged_again(self, key, command):
        self.reopen(key, *shops.work(command))
        self.shop.say(key, "yes")
        self.shop.reaches(key, "done")

    def git(self, script):
        return self.shop.git("dev", script)

    def files(self):
        """Return the words of each file that agents have added to main."""
        names = set(self.git("git ls-tree --name-only main").split())
        names -= {".gitignore", "check.sh", "hello.txt"}
        return {name: " ".join(self.git(f"git show main:{name}").split()) for name in names}

    def undone(self, key):
        return self.shop.wait(lambda: self.shop.item(key).get("undone"))

    def asks(self, key):
        """Return why the node asks before it merges the item."""
        (request,) = self.shop.wait(lambda: self.shop.waiting(key))
        return " ".join([request["check"], *request.get("words", ())])


@contextlib.contextmanager
def at_desk(capfd, seats=None, **top):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(shops, "POLL_S", 0.05)
        patch.setattr(lander, "ROUND_EVERY_S", 0.2)
        patch.setattr(feature, "FIRST_SEARCH_S", 0.2)
        patch.setattr(feature, "SEARCH_EVERY_S", 0.5)
        with embedded(seats or {"dev": DEV}, **top) as shop:
            yield Desk(shop, capfd)
