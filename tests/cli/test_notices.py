"""`init` asks where to send notices and writes the time zone, and `doctor` sends a test."""

import json
from pathlib import Path

import pytest

from crewlet.cli.setup import init, notices
from tests.cli.test_check import crewlet  # noqa: F401 - a fixture
from tests.cli.test_start import KEY, company, plain_machine  # noqa: F401 - a fixture

# ruff: noqa: F811


@pytest.mark.parametrize(
    ("stated", "zone"),
    [
        ("America/Los_Angeles", "America/Los_Angeles"),
        (":Etc/GMT+5", "Etc/GMT+5"),
        ("/var/db/timezone/zoneinfo/Asia/Tokyo", "Asia/Tokyo"),
        (":localtime", "Europe/Oslo"),
        ("CET-1CEST,M3.5.0,M10.5.0/3", "UTC"),
    ],
)
def test_init_writes_the_machines_zone(crewlet, monkeypatch, stated, zone):
    Path("localtime").symlink_to("../usr/share/zoneinfo/Europe/Oslo")
    monkeypatch.setenv("TZ", stated)
    assert crewlet("init", "--handler", "python")[0] == 0
    assert company().timezone == zone


@pytest.mark.real
def test_init_asks_until_it_has_a_url_and_keeps_it_out_of_the_file(crewlet, monkeypatch):
    monkeypatch.setattr(init, "_on_terminal", lambda: True)
    monkeypatch.setenv("ANTHROPIC_API_KEY", KEY)
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    options = ("--handler=agent", "--mission=Tea", "--repo=none")
    code, _, err = crewlet("init", *options, stdin="my phone\nhttps://ntfy.test/k3x\n")
    assert code == 0 and "must be a URL" in err
    made = company()
    assert made.approvals.notify_url.reveal() == f"https://ntfy.test/k3x?{notices.NTFY_QUERY}"
    assert (made.approvals.report, made.timezone) == ("0 7 * * *", "Asia/Tokyo")
    assert "k3x" not in made.source_text


@pytest.mark.real
@pytest.mark.parametrize(("exit_code", "state"), [(0, "ok"), (1, "failed")])
def test_doctor_sends_a_test_unless_it_is_offline(crewlet, exit_code, state):
    crewlet("init", "--handler", "command")
    with Path("company.yaml").open("a") as file:
        file.write(f'notify: {{command: [sh, -c, "cat > sent; exit {exit_code}"]}}\n')
    assert crewlet("doctor", "--offline")[0] == 0 and not Path("sent").exists()
    code, out, _ = crewlet("doctor", "-o", "json")
    assert (code, json.loads(out)[-1]["state"]) == (exit_code, state)
    assert json.loads(Path("sent").read_text())["kind"] == "test"


@pytest.mark.real
def test_doctors_advice_without_notify_can_be_followed_as_printed(crewlet):
    crewlet("init", "--handler", "command")
    command, line = json.loads(crewlet("doctor", "-o", "json")[1])[-1]["fix"].split("`")[1::2]
    assert crewlet(*command.split()[1:], stdin="https://ntfy.test/k3x\n")[0] == 0
    with Path("company.yaml").open("a") as file:
        file.write(f"{line}\n")
    assert crewlet("check")[0] == 0
    assert company().approvals.notify_url.reveal() == "https://ntfy.test/k3x"
