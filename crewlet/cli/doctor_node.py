"""The warnings of `crewlet doctor` that depend on the data folder's node."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from crewlet import last_start
from crewlet.cli.exits import Failed
from crewlet.cli.node_client import ask
from crewlet.company import Company, env_file
from crewlet.company.node_file import read_node_settings
from crewlet.company.problems import Report
from crewlet.node.doctor import Finding
from crewlet.node.stray_work import split_in_a_fleet


def node_warnings(company: Company, folder: Path, data: Path) -> Iterator[Finding]:
    if (split := list(split_in_a_fleet(company))) and _is_in_a_fleet(folder, data):
        yield from (Finding("warning", *one) for one in split)


def _is_in_a_fleet(folder: Path, data: Path) -> bool:
    """A node that is stopped, or the only one that runs, is known by its last start."""
    with suppress(Failed):
        if sum(json.loads(row)["state"] != "gone" for row in ask(data, "node.ls")) > 1:
            return True
    if file := dict(pairwise(last_start.arguments_of(data))).get("--node"):
        report = Report(file, skip_unset=True)
        settings = read_node_settings(Path(file), report, env_file.variables(folder))
        if settings is not None and not report:
            return not settings.stream.alone
    return last_start.was_member(data)
