"""One copy of the pages in memory, with short ways to write and read."""

import msgspec

from crewlet.features.knowledge.pages import arguments, commands, questions
from crewlet.features.knowledge.pages.domain import PAGES
from crewlet.storage.statelog.envelope import SEAT, Author
from crewlet.testing.statelog import DomainTester


def seat(handle, turn=""):
    return Author(name=handle, role=SEAT, seat=handle, turn=turn)


DEV, QA = seat("dev", "t1"), seat("qa", "t2")


class Wiki:
    def __init__(self, domain=PAGES):
        self.tester = DomainTester(domain)
        for key in ("eng", "ops"):
            self.tester.write(commands.SET_SPACE, arguments.SetSpace(key=key))

    def write(self, command, by=DEV, **args):
        return self.tester.write(command, msgspec.convert(args, command.args), by=by)

    def propose(self, command, by=DEV, **args):
        return self.tester.propose(command, msgspec.convert(args, command.args), by=by)

    def new(self, title, body="", space="eng", **args):
        return self.write(commands.CREATE, title=title, body=body, space=space, **args).result["id"]

    def change(self, page, **args):
        return self.write(commands.CHANGE, page=page, **args)

    def answer(self, question, **args):
        return self.tester.answer(question, msgspec.convert(args, question.args))

    def read(self, question, **args):
        return self.answer(question, **args).value

    def get(self, page, **args):
        return self.read(questions.GET, page=page, **args)

    def titles(self, **args):
        return [page.title for page in self.read(questions.LIST, **args).pages]

    def found(self, query, **args):
        return [hit.page for hit in self.read(questions.SEARCH, query=query, **args).hits]

    def last_wake(self):
        return self.tester.wakes()[-1]
