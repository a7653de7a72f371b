"""Notices reach a subscriber of a real ntfy server as plain text."""

import asyncio
import json
import subprocess
from contextlib import suppress

import httpx2
import pytest

from crewlet.cli.setup.notices import NTFY_QUERY, send_test
from crewlet.company.secret import Secret
from crewlet.features.outbound.hook import post_notice
from tests.end_to_end.harness import until
from tests.real.gitea import free_port
from tests.real.parts import program


@pytest.fixture
def topic():
    address = f"127.0.0.1:{free_port()}"

    def is_up():
        with suppress(httpx2.TransportError):
            return httpx2.get(f"http://{address}/v1/health", trust_env=False).is_success

    with subprocess.Popen([program("ntfy"), "serve", "--listen-http", address]) as server:
        try:
            until(is_up)
            yield f"http://{address}/acme"
        finally:
            server.kill()


def test_a_phone_gets_the_text_of_each_notice(topic, tmp_path, monkeypatch):
    url = f"{topic}?{NTFY_QUERY}"
    monkeypatch.setenv("NOTIFY_URL", url)
    file = tmp_path / "company.yaml"
    file.write_text('name: Acme\nroles: [{name: Dev}]\nnotify: {url: "${NOTIFY_URL}"}\n')
    assert send_test(file).state == "ok"
    report = 'Needs you\n- ENG-1 <b> & "{{.kind}}" ü'
    for text in (report, "日本語" * 3000):
        assert asyncio.run(post_notice(Secret(url), {"kind": "report", "text": text}, "")) == ""
    lines = httpx2.get(f"{topic}/json?poll=1", trust_env=False).text.splitlines()
    test, short, long = (json.loads(line)["message"] for line in lines)
    assert test.startswith("This is a test.") and short == report
    assert long.startswith("日本語" * 400)
