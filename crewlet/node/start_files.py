"""Reads the files of `crewlet up`, and prints the warnings that `crewlet check` would print."""

from __future__ import annotations

import sys
from pathlib import Path

from crewlet.company import Company, FileRefused, NodeSettings
from crewlet.company.load import read_company
from crewlet.company.node_file import read_node_settings
from crewlet.company.problems import Report
from crewlet.handlers.check_file import check_references, warn_of_missing_handlers


def node_settings(path: Path | None) -> NodeSettings:
    """Load the node file, or the defaults. Raise FileRefused with all errors."""
    report = Report(str(path) if path else "the environment")
    settings = read_node_settings(path, report)
    _print_warnings(report)
    if report or settings is None:
        raise FileRefused(report.problems)
    return settings


def runnable_company(path: Path) -> Company:
    """Load the company file and import its functions. Raise FileRefused with all errors."""
    file = read_company(path, Report(str(path)))
    warn_of_missing_handlers(file)
    check_references(file, path.parent, imports=not file.report)
    _print_warnings(file.report)
    return file.accepted()


def _print_warnings(report: Report) -> None:
    for warning in report.warnings:
        print(f"crewlet: {warning}", file=sys.stderr)
