"""What a server says about a push reaches the agent and the person."""

import json

import pytest

from tests.agents.workspaces.conftest import needs_bwrap, origin, site  # noqa: F401 - fixtures
from tests.agents.workspaces.git_server import TOKEN
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import work

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.certifies(984), needs_bwrap]

AUTO = {"check": "true", "merge": "auto"}
LONG = "echo first rule; seq -f 'more about rule %g' 500; echo 'path: config.py:12'"
COMMAND = ["sh", "-c", "touch a; git add a; git commit -qm a; git push -q; echo Done."]


@pytest.fixture
def shop(origin, site, monkeypatch):  # noqa: F811
    monkeypatch.setenv("GIT_TOKEN", TOKEN)
    remote = AUTO | {"repo": f"{site}/origin.git", "token": "${GIT_TOKEN}"}
    own = remote | {"role": {"handler": {"command": COMMAND}}}
    with embedded({"dev": remote, "own": own}) as shop:
        shop.origin = origin
        yield shop


def on_push(shop, branch, script):
    hook = shop.origin / "hooks/pre-receive"
    hook.write_text(f"#!/bin/sh\ngrep -q refs/heads/{branch} || exit 0\n{script}\n")
    hook.chmod(0o755)


def shown(shop, key):
    shop.after(key)
    return " ".join(shop.command("work", "show", key).stdout.decode().split())


def test_the_agent_reads_a_long_refusal_and_is_not_told_to_rebase(shop):
    on_push(shop, "crewlet", f"{LONG}; exit 1")
    key = shop.file("dev", *work("echo a > a.txt"))
    shop.after(key)
    assert "first rule" in shop.requests[key][2]
    assert "path: config.py:12" in shop.requests[key][2]
    assert "rebase onto" not in shop.requests[key][2].lower()


@pytest.mark.parametrize(
    ("seat", "branch"), [("dev", "crewlet"), ("own", "crewlet"), ("dev", "trunk")]
)
def test_the_person_reads_a_long_refusal(shop, seat, branch):
    on_push(shop, branch, f"{LONG}; exit 1")
    text = shown(shop, shop.file(seat, *work("echo a > a.txt")))
    assert "first rule" in text
    assert "path: config.py:12" in text


def test_the_notice_of_an_accepted_merge_is_shown(shop):
    on_push(shop, "trunk", "echo Bypassed rule violations for refs/heads/trunk")
    assert "Bypassed rule violations" in shown(shop, shop.file("dev", *work("echo a > a.txt")))


@pytest.mark.parametrize(("earlier_items", "requests"), [(0, 0), (1, 4)])
def test_a_token_that_only_reads_holds_the_seat(shop, earlier_items, requests):
    for _ in range(earlier_items):
        shop.after(shop.file("dev", *work("echo a > a.txt")))
    (shop.origin.parent / "read-only").touch()
    key = shop.file("dev", *work("echo b > b.txt"))

    def why():
        return json.dumps(shop.call("why", handle="dev"))

    shop.wait(lambda: "not granted" in why() or shop.verdicts(key))
    assert "the right to write" in why()
    assert len(shop.requests[key]) == requests


@pytest.mark.parametrize(("merge", "state"), [("auto", "failed"), ("off", "warning")])
def test_doctor_tries_a_push(shop, merge, state):
    (shop.origin.parent / "read-only").touch()
    role = json.loads((shop.folder / "company.yaml").read_text())["roles"][-1]
    role["workspace"]["merge"] = merge
    file = shop.folder / "other.yaml"
    file.write_text(json.dumps({"name": "A", "roles": [{"name": "Ada", "kind": "human"}, role]}))
    rows = json.loads(shop.command("doctor", str(file), "-o", "json").stdout)
    (row,) = (one for one in rows if one["check"].startswith("repository"))
    assert row["state"] == state
    assert "Write access is not granted" in row["detail"]
