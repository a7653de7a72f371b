"""Pace on `crewlet up`, with `crewlet chat` and `kill -9`."""

import subprocess
import sys

import pytest

from crewlet import Client
from tests.end_to_end.harness import Company, until
from tests.node.streams.served import Writer

pytestmark = pytest.mark.real


@pytest.mark.certifies(2862)
def test_chat_gets_its_answer_while_tasks_fill_a_background_seat(tmp_path):
    writer = Writer(tmp_path)
    company = Company(
        tmp_path, writer.company.replace("name: dev,", "name: dev, background: true,")
    )
    with company.running():
        client = Client(company.data)
        for number in range(12):
            client.send("dev", "job", conversation=f"job{number}")
        writer.answer("hello", "Here I am.")
        command = [sys.executable, "-m", "crewlet", "chat", "dev", "--data", str(company.data)]
        chat = subprocess.run(
            command, input=b"hello\n", capture_output=True, timeout=60, check=True
        )
        assert chat.stdout == b"Here I am.\n"
        writer.answer("job", "done")


@pytest.mark.certifies(2863)
def test_a_kill_costs_a_waiting_task_no_attempt(tmp_path):
    writer = Writer(tmp_path)
    paced = "name: dev, rate: {turns: 1, per_s: 10}, retry: {attempts: 1},"
    company = Company(tmp_path, writer.company.replace("name: dev,", paced))
    client = Client(company.data)
    writer.answer("job", "done")
    with company.running() as node:
        client.request("dev", "job", id="first")
        client.send("dev", "job", id="second")
        until(lambda: node.call("why", handle="dev")[0]["code"] == "rate")
        node.kill()
    with company.running():
        assert client.request("dev", "job", id="second", timeout_s=60) == "done"
