"""`crewlet up` shows each warning about the company file once on a terminal."""

import sys

import pytest
import structlog

from crewlet import logs
from crewlet.agents.handlers import command
from crewlet.node.console.start_files import check_code, company_file


@pytest.fixture
def restored_logging(monkeypatch):
    monkeypatch.setattr(logs.logging, "lastResort", logs.logging.lastResort)
    monkeypatch.setattr(command, "log", structlog.get_logger())
    configured, config = structlog.is_configured(), structlog.get_config()
    yield
    structlog.reset_defaults()
    if configured:
        structlog.configure(**config)


def test_a_missing_script_is_shown_once(tmp_path, capsys, monkeypatch, restored_logging):
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    logs.configure()
    path = tmp_path / "company.yaml"
    path.write_text("name: a\nroles: [{name: A}]\nhandler: {command: sh gone.sh}\n")

    check_code(company_file(path))
    command.checked_program(["sh", "gone.sh"], tmp_path)
    assert capsys.readouterr().err.count("does not exist") == 1

    command.checked_program(["sh", "gone.sh"], tmp_path)  # as for a later revision
    assert "handler_program_missing" in capsys.readouterr().err
