"""What people cost at 1,000 and at 10,000, their limit, on one copy in memory.

The ratio compares the larger company with the smaller one, for each person."""

import time
from collections.abc import Callable
from typing import Final

import apsw

from benchmarks.report import Report
from crewlet.features.people.identity import arguments, domain
from crewlet.testing.statelog import DomainTester

ROUNDS: Final = 500


def run(*, quick: bool) -> Report:
    report, usual = Report("identity"), 20 if quick else 1000
    small, large = _measure(usual), _measure(10 * usual)
    for size, figures in ((usual, small), (10 * usual, large)):
        for (metric, unit), value in figures.items():
            report.add(f"{size} people", metric, unit, value, value / small[metric, unit])
    return report


def _measure(people: int) -> dict[tuple[str, str], float]:
    before, tester = apsw.memory_used(), DomainTester(domain.IDENTITY)

    def add(n: int) -> None:
        person = arguments.AddPerson(login=f"p{n}", role="operator", email=f"p{n}@example.com")
        tester.write(domain.ADD, person)

    def find(n: int) -> None:
        tester.read(domain.FIND, arguments.Find(by="email", value=f"p{n % people}@example.com"))

    def end(n: int) -> None:
        tester.write(domain.END_ALL, arguments.EndAll(login=f"p{n % people}"))

    def list_all(n: int) -> None:
        after: str | None = ""
        while after is not None:
            after = tester.read(domain.LIST, arguments.ListPeople(after=after)).next

    def end_all(n: int) -> None:
        tester.write(domain.END_ALL, arguments.EndAll())

    rounds = min(ROUNDS, people)
    return {
        ("add a person", "us"): _cpu_us(add, people),
        ("memory of the copy, a person", "bytes"): (apsw.memory_used() - before) / people,
        ("find a person", "us"): _cpu_us(find, rounds),
        ("end one person's logins", "us"): _cpu_us(end, rounds),
        ("list all, a person", "us"): _cpu_us(list_all, 3) / people,
        ("end all logins, a person", "us"): _cpu_us(end_all, 3) / people,
    }


def _cpu_us(work: Callable[[int], None], times: int) -> float:
    began = time.process_time()
    for number in range(times):
        work(number)
    return (time.process_time() - began) / times * 1e6
