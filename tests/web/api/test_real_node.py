"""The API of a real `crewlet up` with the demo company."""

import asyncio
import os
import pty
import subprocess
import sys
import tempfile
from contextlib import contextmanager

import httpx2
import pytest
from websockets.asyncio.client import connect

from crewlet.company import DashboardSettings, NodeSettings, parse_company
from crewlet.node import Node
from crewlet.web.api.tokens import Tokens
from tests.web.api.served import bearer, close_code
from tests.web.dashboard import site

pytestmark = pytest.mark.long

CHECKS = (
    "not_a_server_error,status_code_conformance,content_type_conformance,"
    "response_schema_conformance,ignored_auth"
)


@pytest.mark.timeout(900)
def test_schemathesis_finds_no_answer_that_breaks_the_document(tmp_path):
    pytest.importorskip("schemathesis", reason="schemathesis is missing: pip install '.[long]'")
    with site.running() as demo:
        demo.cli("send", "dev", "Say hello")  # so that the history has a turn
        url = demo.link().partition("/#")[0]
        token = demo.cli("token", "create", "fuzz", "--role", "operator")["token"]
        # A state log refuses with 503, also for a caller's fault such as a reused operation id.
        allowed = '[checks.not_a_server_error]\nexpected-statuses = ["2xx", "3xx", "4xx", "503"]\n'
        without_waits = '[parameters]\n"query.timeout_s" = 0\n'
        (tmp_path / "schemathesis.toml").write_text(allowed + without_waits)
        command = [sys.executable, "-m", "schemathesis.cli", "run", f"{url}/openapi.json"]
        command += ["-H", f"Authorization: Bearer {token}", "--checks", CHECKS, "--seed", "1"]
        command += ["--phases", "coverage,fuzzing", "--max-examples", "15", "--no-shrink"]
        command += ["--rate-limit", "19/s", "--exclude-path", "/acts/node.drain"]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout[-12000:] + done.stderr[-2000:]
        assert "api_request_failed" not in demo.log.read_text()


def test_the_link_of_the_greeting_logs_in_and_the_session_survives_a_restart():
    with (
        tempfile.TemporaryDirectory(prefix="cr-", dir="/tmp") as folder,
        httpx2.Client(trust_env=False) as http,
    ):
        with greeted(folder) as (url, code):
            assert http.post(f"{url}/session", json={"code": code}).json()["role"] == "operator"
        with greeted(folder) as (url, _):
            assert http.get(f"{url}/seats").status_code == 200
            assert http.post(f"{url}/session", json={"code": code}).status_code == 401


@contextmanager
def greeted(folder):
    """Run `crewlet up` on a terminal, and yield the address and the code of its link."""
    screen, terminal = pty.openpty()
    command = [sys.executable, "-m", "crewlet", "up", "--port", "0", "--data", folder]
    environment = {**os.environ, "CI": ""}
    with subprocess.Popen(command, stdout=terminal, env=environment) as process:
        os.close(terminal)
        with os.fdopen(screen) as lines:
            try:
                line = next(line for line in lines if line.startswith("dashboard "))
                yield line.split()[1].split("/#code=")
            finally:
                process.terminate()
                process.wait(60)


def test_jetstream_reports_a_revocation_to_an_open_socket(tmp_path):
    async def main():
        settings = NodeSettings(dashboard=DashboardSettings(port=0))
        company = parse_company(site.QUIET)
        async with Node(company, settings=settings, data=tmp_path, web=False, admin=False) as node:
            tokens = Tokens(node.broker.store, node.clock)  # as another node would use them
            for _ in range(2):
                _, secret = await tokens.create("ci", "viewer", 600, "ann")
                url = node.api.url.replace("http", "ws") + "/ws/stream"
                async with connect(url, additional_headers=bearer(secret), proxy=None) as tab:
                    await tokens.revoke("ci")
                    assert await asyncio.wait_for(close_code(tab), 10) == 1008
            assert await tokens.all() == []

    asyncio.run(main())
