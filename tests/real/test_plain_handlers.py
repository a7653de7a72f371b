"""Ordinary handlers with real frameworks and a real PostgreSQL, under `crewlet up`."""

import re
import subprocess
from contextlib import contextmanager
from functools import partial

import psutil
import pytest

from benchmarks.peers.servers import free_port
from crewlet import Client
from tests.docs.pages import section
from tests.doubles import Vendor
from tests.end_to_end.harness import Company
from tests.real.parts import need, program

# With one attempt, no retry can hide a failed turn.
COMPANY = """
name: Shop
retry: {attempts: 1}
roles: [{name: desk, handler: {python: "desk:count"}}]
"""
OPENAI_AGENTS = """
from agents import Agent, Runner

agent = Agent("Desk", model="house-1")

def count(turn):
    return Runner.run_sync(agent, turn.text).final_output
"""
PYDANTIC_AI = """
from pydantic_ai import Agent

agent = Agent("openai-responses:house-1")

def count(turn):
    return agent.run_sync(turn.text).output
"""
DATABASE = """
import django
from django.conf import settings
from django.db import models

DATABASE_URL = "postgresql+psycopg:///postgres"
settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres"}}
)
django.setup()

class Order(models.Model):
    class Meta:
        app_label, db_table = "shop", "orders"
"""


@contextmanager
def desk(folder, part, code):
    """Yield the node's process, and a function that runs one turn."""
    (libraries,) = map(str, need(part).glob("lib/*/site-packages"))
    (folder / "desk.py").write_text(f"import sys\nsys.path.append({libraries!r})\n{code}")
    company = Company(folder, COMPANY)
    with company.running() as node:
        ask = partial(Client(company.data).request, "desk", "How many?", timeout_s=60)
        yield psutil.Process(node.process.pid), ask


@pytest.mark.timeout(600)
@pytest.mark.parametrize("code", [OPENAI_AGENTS, PYDANTIC_AI], ids=["openai-agents", "pydantic-ai"])
@pytest.mark.certifies(1721)
def test_300_turns_of_run_sync_have_no_error_and_leave_no_files(code, tmp_path, monkeypatch):
    for name in ("OPENAI_AGENTS_DISABLE_TRACING", "PYDANTIC_AI_NO_VERSION_CHECK", "OPENAI_API_KEY"):
        monkeypatch.setenv(name, "1")
    files = []
    with Vendor("Three.").serving() as vendor:
        monkeypatch.setenv("OPENAI_BASE_URL", f"{vendor.url}/v1")
        with desk(tmp_path, "frameworks", code) as (process, ask):
            for number in range(1, 301):
                assert ask() == "Three."
                assert len(vendor.seen) == number
                files.append(process.num_fds())
                assert files[-1] <= files[0] + 10
    assert vendor.connections < 10


def postgres(name, *arguments):
    """PostgreSQL refuses to run as root, so it gets another name for the test's user."""
    command = ["unshare", "--map-user=nobody", program("postgresql", name), *arguments]
    return subprocess.check_output(command, text=True)


def sql(statement):
    return postgres("psql", "-XAtc", statement, "postgres")


@pytest.fixture
def restart(tmp_path, monkeypatch):
    """Run a database with three orders, and yield the function that restarts it."""
    place = {"DATA": tmp_path / "db", "HOST": "127.0.0.1", "PORT": free_port(), "USER": "shop"}
    for name, value in place.items():
        monkeypatch.setenv(f"PG{name}", str(value))
    control = partial(postgres, "pg_ctl", "-l", tmp_path / "db.log", "-o", "-F -h 127.0.0.1 -k ''")
    postgres("initdb", "-U", "shop", "-A", "trust", "-E", "UTF8", "--no-sync")
    control("start")
    try:
        sql("create table orders as select generate_series(1, 3) as id")
        yield partial(control, "restart")
    finally:
        control("stop")


@pytest.mark.timeout(600)
@pytest.mark.parametrize("block", range(3), ids=["django", "async django", "sqlalchemy"])
@pytest.mark.certifies(1722)
def test_the_guides_handlers_leave_no_connections_and_survive_a_restart(block, tmp_path, restart):
    page = section("guide/handlers.md", "Database connections")
    code = re.findall(r"```python\n(.*?)```", page, re.DOTALL)[block]
    others = "select numbackends - 1 from pg_stat_database where datname = 'postgres'"
    with desk(tmp_path, "orms", DATABASE + code) as (_, ask):
        for tens in range(1, 16):
            assert [ask() for _ in range(10)] == ["3"] * 10
            assert int(sql(others)) <= 2  # one may be closing
            if tens == 12:
                restart()
