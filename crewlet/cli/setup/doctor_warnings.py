"""The warnings of `crewlet doctor` about dropped files, split work and logins without a seat."""

import json
from collections.abc import Iterator
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

import msgspec

from crewlet.cli.common.exits import Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.state import StateCall
from crewlet.cli.setup.stray_work import dropped_files, split_in_a_fleet
from crewlet.common import last_start
from crewlet.company import Company, env_file
from crewlet.company.node_file import read_node_settings
from crewlet.company.problems import Report
from crewlet.framework.people import Person
from crewlet.node.doctor.findings import Finding
from crewlet.node.seats.unseated import unseated


def warnings_about(company: Company, folder: Path, data: Path) -> Iterator[Finding]:
    yield from (Finding("warning", *one) for one in dropped_files(company))
    if (split := list(split_in_a_fleet(company))) and _is_in_a_fleet(folder, data):
        yield from (Finding("warning", *one) for one in split)
    if company.iam:
        with suppress(Failed):  # only a running node knows the people
            yield from (Finding("warning", *one) for one in unseated(_people(data), company))


def _people(data: Path) -> Iterator[Person]:
    after: str | None = ""
    while after is not None:
        page = StateCall(data, True, {}).read("iam.ls", {"after": after})
        yield from msgspec.convert(page["people"], list[Person])
        after = page["next"]


def _is_in_a_fleet(folder: Path, data: Path) -> bool:
    """Whether the node is part of a fleet.

    If it is stopped, or the only one that runs, the node file of its last start decides.
    """
    with suppress(Failed):
        if sum(json.loads(row)["state"] != "gone" for row in ask(data, "node.ls")) > 1:
            return True
    if file := dict(pairwise(last_start.arguments_of(data))).get("--node"):
        report = Report(file, skip_unset=True)
        settings = read_node_settings(Path(file), report, env_file.variables(folder))
        if settings is not None and not report:
            return not settings.stream.alone
    return last_start.was_member(data)
