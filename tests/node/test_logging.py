"""Where the log goes, how it looks, and that it shows neither variables nor secrets."""

import asyncio
import io
import json
import logging
import os
import sys
from datetime import UTC, datetime
from pathlib import Path

import pytest
import structlog

from crewlet import logs
from crewlet.events import types
from crewlet.handlers import wrap
from tests.agents.handlers.handler_turns import a_turn
from tests.node.conversing import COMPANY, talking

pytestmark = pytest.mark.slow

KEY = "sk-" + "very-secret"
RANDOM_KEY = "sk-" + "x7Qp2LmZ9vTb4Rk8"
HOOK = "hook-" + "of-the-company"


@pytest.fixture(autouse=True)
def unconfigured(monkeypatch):
    before = structlog.get_config()
    structlog.reset_defaults()
    monkeypatch.setenv("MY_KEY", KEY)
    monkeypatch.setattr(logging, "lastResort", logging.lastResort)
    monkeypatch.setattr(
        "crewlet.agents.handlers.callable.log", structlog.get_logger()
    )  # it is cached
    yield
    structlog.configure(**before)


async def fails(turn):
    private = "a local " + "value"
    raise TimeoutError(f"{os.environ['MY_KEY']} failed\x1b[2J after {len(private)} s")


def fail_on_a_node(work=fails, company=COMPANY):
    reasons = []

    async def test(talk):
        talk.work = work
        await talk.node.send("dev", "go")
        await asyncio.sleep(0.5)
        reasons.extend(
            event.value("reason", str, "")
            for event in await talk.recorded(types.AGENT_TURN_COMPLETED)
        )

    talking(test, company)
    return reasons


@pytest.mark.field("A4")
def test_an_embedded_node_logs_through_logging_without_locals(caplog, capsys, monkeypatch):
    monkeypatch.setenv("MY_KEY", RANDOM_KEY)
    (reason, *_) = fail_on_a_node()
    record = next(one for one in caplog.records if one.getMessage().startswith("handler_raised"))
    assert (record.name, record.levelname) == ("crewlet.agents.handlers.callable", "WARNING")
    assert record.crewlet["seat"] == "dev" and record.exc_info is None
    assert "in fails" in caplog.text and "TimeoutError: *** failed" in caplog.text
    assert RANDOM_KEY not in caplog.text + reason and "a local value" not in caplog.text
    assert capsys.readouterr().out == ""


@pytest.mark.field("A4")
def test_the_log_also_hides_a_key_that_could_be_a_setting(caplog):
    fail_on_a_node()
    assert "TimeoutError: *** failed" in caplog.text and KEY not in caplog.text


@pytest.mark.field("A4")
def test_a_secret_of_the_company_file_is_hidden(caplog, monkeypatch):
    async def work(turn):
        raise ValueError(HOOK)

    monkeypatch.setenv("HOOK", HOOK)
    company = COMPANY + "integrations: {github: {secret: '${HOOK}'}}\n"
    assert fail_on_a_node(work, company)[0] == "ValueError: ***"
    assert "ValueError: ***" in caplog.text and HOOK not in caplog.text


@pytest.mark.field("A4")
def test_the_programs_own_structlog_is_left_alone(capsys):
    fail_on_a_node()
    structlog.get_logger().info("of_the_program")
    assert "of_the_program" in capsys.readouterr().out and not structlog.is_configured()


@pytest.mark.field("A4")
def test_a_configured_structlog_gets_the_events_without_locals(capsys):
    structlog.configure(processors=[structlog.dev.ConsoleRenderer()])
    fail_on_a_node()
    printed = capsys.readouterr().out
    assert "handler_raised" in printed and KEY not in printed and "a local value" not in printed


def configured(monkeypatch, terminal):
    stderr = io.StringIO()
    stderr.isatty = lambda: terminal
    monkeypatch.setattr(sys, "stderr", stderr)
    logs.configure()
    return stderr


@pytest.mark.field("A15")
def test_a_terminal_gets_a_readable_traceback_of_the_handler(monkeypatch):
    stderr = configured(monkeypatch, terminal=True)
    asyncio.run(wrap(fails)(a_turn()))
    first, title, frame, *_, last = stderr.getvalue().splitlines()
    assert first.endswith("  warning  handler_raised turn_id=t-1 seat=dev")
    assert title == "    Traceback (most recent call last):" and frame.endswith("in fails")
    assert last == "    TimeoutError: *** failed\\x1b[2J after 13 s"


@pytest.mark.field("A15")
def test_json_lines_have_no_python_reprs(monkeypatch):
    stderr = configured(monkeypatch, terminal=False)
    at = datetime(2026, 1, 2, tzinfo=UTC)
    structlog.get_logger().warning("e", next=at, path=Path("/a"), seats={"dev"}, why=OSError(KEY))
    logging.Logger("library").warning("from %s", "a library")
    own, other = map(json.loads, stderr.getvalue().splitlines())
    expected = {"next": "2026-01-02T00:00:00Z", "path": "/a", "seats": ["dev"], "why": "***"}
    assert {key: own[key] for key in expected} == expected
    assert (other["event"], other["logger"]) == ("from a library", "library")


def test_a_traceback_with_a_lone_surrogate_can_be_written_as_utf8(caplog):
    async def raises(turn):
        raise ValueError("bad \ud800")

    fail_on_a_node(raises)
    assert b"bad \\ud800" in caplog.text.encode()
