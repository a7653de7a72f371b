"""Finds the people whose login is bound to a seat that the company lacks. No I/O."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from crewlet.common.wording import argument
from crewlet.company import Company
from crewlet.framework.domains.seats import is_person
from crewlet.framework.people import Person


class Unseated(NamedTuple):
    subject: str
    detail: str
    fix: str


def unseated(people: Iterable[Person], company: Company) -> Iterator[Unseated]:
    for one in people:
        if one.state == "active" and one.seat and not is_person(company, one.seat):
            command = f"crewlet iam set {argument(one.login)}"
            yield Unseated(
                f"login {one.login}",
                f"the login {one.login} still works, but the file has no human seat {one.seat}",
                f"give a renamed role `handle: {one.seat}`, or run `{command} --seat HANDLE`; "
                f"if the person has left, run `{command} --disable`",
            )
