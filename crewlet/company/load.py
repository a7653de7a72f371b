"""Loads a company file into a `Company`, or lists all of its problems."""

import gc
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext
from pathlib import Path

from msgspec import Struct, structs

import crewlet.company.env_file as env_file
from crewlet.company.keys import COMPANY_SECTIONS
from crewlet.company.model import FIELDS, Company
from crewlet.company.node_file import NODE_SECTIONS
from crewlet.company.problems import FileRefused, Location, Problem, Report
from crewlet.company.reader import SectionReader, SectionValues
from crewlet.company.references import Reference, references
from crewlet.company.sections.directory import Directory
from crewlet.company.sections.seats import add_seats, build_units
from crewlet.company.yaml import (
    LIBYAML_ABOVE,
    Table,
    blame_odd_spaces,
    parse_yaml,
    read_source,
    text_of,
)


class CompanyFile(Struct, frozen=True):
    """A file that was read: its company, its findings, and the code that it refers to.

    `company` is valid only if `report` has no errors.
    """

    company: Company | None
    report: Report
    references: tuple[Reference, ...] = ()

    def accepted(self) -> Company:
        """Return the company. Raise FileRefused if the file has errors."""
        if self.report or self.company is None:
            raise FileRefused(self.report.problems)
        return self.company


def read_company(
    source: Path | str | bytes, report: Report, env: Mapping[str, str] | None = None
) -> CompanyFile:
    """Read a company from a path or a text, and add its errors and warnings to `report`.

    Without `env`, a path's variables are the environment's and those of `.env` beside it.
    """
    if env is None and isinstance(source, Path):
        env = env_file.variables(source.parent, report)
    text = read_source(source, report) if isinstance(source, Path) else source
    if text is None:
        return CompanyFile(None, report)
    with _collector_paused() if len(text) > LIBYAML_ABOVE else nullcontext():
        file = _parse(text, report, os.environ if env is None else env)
    blame_odd_spaces(text, report)
    return file


def load_company(path: Path, *, env: Mapping[str, str] | None = None) -> Company:
    """Load the company file at `path`. If it has problems, raise a ConfigError that lists them all.

    `env` has the variables that the file names, in place of the environment and `.env`."""
    return read_company(Path(path), Report(str(path)), env).accepted()


def parse_company(
    text: str | bytes, *, name: str = "company.yaml", env: Mapping[str, str] | None = None
) -> Company:
    """Like `load_company`, for a text. `name` is the file name used in messages."""
    return read_company(text, Report(name), env).accepted()


def parse_stored(
    text: str, *, name: str = "company.yaml", env: Mapping[str, str] | None = None
) -> Company:
    """Like `parse_company`, for the text of a revision. See `Report.is_stored`."""
    return read_company(text, Report(name, is_stored=True), env).accepted()


def check_company(path: Path, *, env: Mapping[str, str] | None = None) -> list[Problem]:
    """Return the problems of a company file in file order; empty if the file is valid."""
    return read_company(Path(path), Report(str(path)), env).report.problems


def check_text(
    text: str | bytes, *, name: str = "company.yaml", env: Mapping[str, str] | None = None
) -> list[Problem]:
    """Like `check_company`, for a text."""
    return read_company(text, Report(name), env).report.problems


def _parse(source: str | bytes, report: Report, env: Mapping[str, str]) -> CompanyFile:
    text = text_of(source, report)
    if text is None or (table := parse_yaml(text, report)) is None:
        return CompanyFile(None, report)
    if _is_node_file(table):
        way = "give it with `--node`, as in `crewlet up COMPANY.yaml --node NODE.yaml`"
        report.add(Location(), "", f"this is a node file, not a company file: {way}")
        return CompanyFile(None, report)
    record = SectionReader(COMPANY_SECTIONS, env, report, _app_names(table)).record(
        table, "company"
    )
    directory = Directory(report)
    company = structs.replace(_build(record, directory), source_text=text)
    return CompanyFile(company, report, references(record, directory))


def _is_node_file(table: Table) -> bool:
    """Whether it has a key that only node files have, and none that only company files have."""
    written = {key.text for key, _ in table.entries}
    # `>` is "proper superset". Keys that both kinds of file have are on both sides.
    return written & set(NODE_SECTIONS["node file"]) > written & set(COMPANY_SECTIONS["company"])


def _app_names(company: Table) -> list[str]:
    """Return the names under `github_apps`, ahead of reading: any value may refer to them."""
    apps = next((node for key, node in company.entries if key.text == "github_apps"), None)
    return [name.text for name, _ in apps.entries] if isinstance(apps, Table) else []


@contextmanager
def _collector_paused() -> Iterator[None]:
    """Turn the garbage collector off during the block.

    A large file makes a million objects and no garbage. Collections would rescan them again and
    again, which takes longer than the parsing.
    """
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


def _build(record: SectionValues, directory: Directory) -> Company:
    """Build a company from the readable values. It is valid only if the report has no errors."""
    report = directory.report
    add_seats(record, record.line("name"), directory)
    if not directory.placed and not report:
        report.add(
            record.location, "", "the company has no roles; write `roles:` here or in a unit"
        )
    directory.units = build_units(record, directory)
    fields = {name: one.read(record, directory) for name, one in FIELDS.items()}
    return record.onto(Company(name=""), **fields)
