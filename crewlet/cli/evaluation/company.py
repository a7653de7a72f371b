"""Writes the temporary company in which an evaluation's task runs.

It copies the handler, models and role of the seat under test from the user's company file. The rest
is fixed, so the seat cannot reach the user's repository, tools or integrations.
"""

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from crewlet.agents.secrets import use_env_file
from crewlet.cli.common.exits import USAGE, Failed
from crewlet.company import Company, Seat, env_file, load_company
from crewlet.company.problems import Report
from crewlet.company.yaml import Items, Node, Table, Text, read_yaml

HANDLE: Final = "dev"

_COMPANY_KEYS: Final = ("name", "mission", "vision", "policies", "timezone", "models")
_ROLE_KEYS: Final = ("name", "goal", "backstory", "responsibilities")
_NODE_VARIABLES: Final = ("CREWLET_", "OTEL_", "NOTIFY_SOCKET")
"""Variables that are withheld: with them, the node could join the real fleet or report as it."""

_FIXED_YAML: Final = """\
project: ENG
space: docs
iam: true
first_admin: ada
learning: {}
workspace: {repo: ./app, network: [], read: []}
roles:
  - {name: Ada, kind: human, manages: [lead]}
  - name: Lead
    goal: Split work into items and assign them
    manages: [dev]
    workspace: {repo: none}
"""


class Candidate:
    """The seat under test. Its keys are copied as written, so `${NAME}` stays a reference."""

    def __init__(self, file: Path, handle: str | None) -> None:
        self._folder = file.resolve().parent
        self._company = load_company(file)
        self.seat = _chosen(self._company, handle)
        self._top = read_yaml(self._company.source_text, Report(str(file)))

    def company_text(self, budget_usd: float) -> str:
        """Return the temporary company's file, in which the seat has the handle HANDLE."""
        top = _entries(self._top)
        role = self._role()
        lines = [f"{key}: {self._as_flow_yaml(top[key])}" for key in _COMPANY_KEYS if key in top]
        lines.append(
            f"handler: {self._as_flow_yaml((role if self.seat.handler else top)['handler'])}"
        )
        lines.append(f"budget: {{day: {budget_usd:.2f} USD}}")
        lines.append(f"{_FIXED_YAML}  - handle: {HANDLE}")
        lines += [
            f"    {key}: {self._as_flow_yaml(role[key])}" for key in _ROLE_KEYS if key in role
        ]
        return "\n".join(lines) + "\n"

    def environment(self) -> dict[str, str]:
        """Return the temporary node's variables.

        They include what its file needs from the user's `.env`, so that no key is written to disk.
        """
        use_env_file(self._company, self._folder)
        named = set(re.findall(r"\$\{(\w+)", self.company_text(0)))
        needed = {k: v for k, v in env_file.variables(self._folder).items() if k in named}
        return {k: v for k, v in os.environ.items() if not k.startswith(_NODE_VARIABLES)} | needed

    def _role(self) -> dict[str, Node]:
        """Return the YAML entries of the seat's role, found by its line in the file.

        A file in JSON may have all its roles on one line. Then the handle or the name decides.
        """

        def likeness(role: dict[str, Node]) -> tuple[bool, bool, bool]:
            texts = {key: one.text for key, one in role.items() if isinstance(one, Text)}
            has_handle = texts.get("handle") == self.seat.handle
            return has_handle, texts.get("name") == self.seat.name, "handle" not in texts

        on_line = (one for one in _roles(self._top) if one.location.line == self.seat.line)
        return max(map(_entries, on_line), key=likeness)

    def _as_flow_yaml(self, node: Node, key: str = "") -> str:
        """Write a value on one line. A program's relative path starts at the real file's folder."""
        if isinstance(node, Table):
            pairs = (
                f"{self._as_flow_yaml(k)}: {self._as_flow_yaml(one, k.text)}"
                for k, one in node.entries
            )
            return f"{{{', '.join(pairs)}}}"
        if isinstance(node, Items):
            return f"[{', '.join(self._as_flow_yaml(one, key) for one in node.items)}]"
        text = node.text
        if key in ("executable", "acp") and re.match(r"[\w.-]+/", text):
            text = str(self._folder / text) if (self._folder / text).exists() else text
        if node.plain and re.fullmatch(r"(-?\w[\w.+-]*)?", text):
            return text
        return json.dumps(text, ensure_ascii=False)


def _chosen(company: Company, handle: str | None) -> Seat:
    """Return the `agent` or `program` seat to test. Raises Failed if there is no such seat.

    Without a `handle`, it prefers the first that manages no other: the worker of `crewlet init`.
    """
    handlers = ((seat, company.handler_of(seat)) for seat in company.agents())
    seats = {seat.handle: seat for seat, one in handlers if one and (one.agent or one.program)}
    if not seats:
        raise Failed("no seat has the handler `agent` or `program`, so none has a model", USAGE)
    if handle is None:
        return min(seats.values(), key=lambda seat: bool(seat.manages))
    if handle not in seats:
        known = ", ".join(list(seats)[:20])
        raise Failed(f"{handle[:64]!r} is no `agent` or `program` seat; there are: {known}", USAGE)
    return seats[handle]


def _entries(node: Node | None) -> dict[str, Node]:
    return {key.text: value for key, value in node.entries} if isinstance(node, Table) else {}


def _roles(level: Node | None) -> Iterator[Node]:
    for key, value in _entries(level).items():
        for one in value.items if isinstance(value, Items) else ():
            yield from [one] if key == "roles" else _roles(one)
