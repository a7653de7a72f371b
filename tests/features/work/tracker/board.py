"""One copy of the tracker with short names for its commands and questions."""

import msgspec
import pytest

from crewlet.features.work.tracker.domain import TRACKER
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import OPERATOR, SEAT, Author
from crewlet.testing.statelog import DomainTester

COMMANDS = {command.name: command for command in TRACKER.commands}
QUESTIONS = {question.name: question for question in TRACKER.questions}


def author(name):
    if isinstance(name, Author):
        return name
    if name == "root":
        return Author(name=name, role=OPERATOR)
    return Author(name=name, role=SEAT, seat=name, turn=f"turn-of-{name}")


class Board(DomainTester):
    def __init__(self, domain=TRACKER):
        super().__init__(domain)
        self.woken = []

    def do(self, name, by="root", **args):
        """Write, and keep the record's wakes in `woken`."""
        command, before = COMMANDS[name], self.position
        written = self.write(command, msgspec.convert(args, command.args), by=author(by))
        self.woken = self.wakes(before)
        return written

    def draft(self, name, by="root", **args):
        command = COMMANDS[name]
        return self.propose(command, msgspec.convert(args, command.args), by=author(by))

    def ask(self, name, **args):
        question = QUESTIONS[name]
        return self.read(question, msgspec.convert(args, question.args))

    def new(self, title="Work", **args):
        return self.do("create", title=title, **{"project": "ENG", **args}).result["key"]

    def set(self, key, **args):
        return self.do("update", key=key, **args)

    def say(self, key, text="Hello", **args):
        return self.do("comment", key=key, text=text, **args).result["comment"]

    def show(self, key, **args):
        return self.ask("show", key=key, **args)

    def keys(self, **args):
        return [item.key for item in self.ask("list", **args).items]

    def refusal(self, name, **args):
        with pytest.raises(Rejected) as caught:
            self.do(name, **args)
        return caught.value
