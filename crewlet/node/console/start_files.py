"""Reads the files of `crewlet up`, and prints the warnings that `crewlet check` would print."""

from pathlib import Path

from crewlet import logs
from crewlet.agents.handlers.check_file import check_references, warn_of_missing_handlers
from crewlet.company import FileRefused, NodeSettings, env_file
from crewlet.company.load import CompanyFile, read_company
from crewlet.company.node_file import read_node_settings
from crewlet.company.problems import Report


def node_settings(path: Path | None, folder: Path | None = None) -> NodeSettings:
    """Load the node file, or the defaults. Raise FileRefused with all errors.

    `folder` is that of the company file, whose `.env` the node file may use too.
    """
    report = Report(str(path) if path else "the environment")
    settings = read_node_settings(path, report, env_file.variables(folder) if folder else None)
    _print_warnings(report)
    if report or settings is None:
        raise FileRefused(report.problems)
    return settings


def company_file(path: Path) -> CompanyFile:
    """Read the company file. If it is invalid, raise FileRefused with all errors."""
    file = read_company(path, Report(str(path)))
    if file.report:  # it has errors: add those of its code, and raise them all
        check_code(file, imports=False)
    return file


def check_code(file: CompanyFile, *, imports: bool = True) -> None:
    """Check the file's functions and programs. Raise FileRefused with all errors."""
    warn_of_missing_handlers(file)
    check_references(file, Path(file.report.file).parent, imports=imports)
    _print_warnings(file.report)
    file.accepted()  # raises FileRefused if the report has any error


def _print_warnings(report: Report) -> None:
    for warning in report.warnings:
        logs.print_warning(str(warning))
