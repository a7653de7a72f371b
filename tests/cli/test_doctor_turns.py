"""`doctor` fails on what would hold a seat, because it prepares a turn itself."""

import json
import os
import subprocess
import sys

import pytest

from tests.agents.workspaces.conftest import needs_bwrap, origin, person, sh  # noqa: F401 - a fixture
from tests.doubles import Vendor
from tests.features.outbound.github_app import CLIENT_ID, INSTALLATION, AppVendors, pem


@needs_bwrap
@pytest.mark.real
def test_doctor_names_what_holds_each_seat_and_changes_nothing(tmp_path, origin):  # noqa: F811
    person(origin, "touch test_a.py; git add .; git commit -qm a; git push -q")
    repo = {"repo": "origin.git", "network": [], "read": []}
    seats = {
        "poor": {"budget": {"day": "0.001 USD"}},
        "lost": {"workspace": repo | {"read": ["missing"]}},
        "bare": {"workspace": repo | {"setup": "no-such-tool"}},
        "red": {"workspace": repo | {"check": "echo broken; false"}},
        "own": {"workspace": repo, "handler": {"command": ["git", "push"]}},
    }
    with Vendor("OK").serving() as vendor:
        model = {"openai": "m", "base_url": f"{vendor.url}/v1"}
        models = {"m": model | {"price": {"input": 9, "output": 9}}, "unpriced": model}
        company = {"name": "A", "models": models, "handler": {"agent": {"models": ["m"]}}}
        company["roles"] = [{"name": name, **keys} for name, keys in seats.items()]
        (tmp_path / "company.yaml").write_text(json.dumps(company))
        argv = [sys.executable, "-m", "crewlet", "doctor", "-o", "json"]
        done = subprocess.run(argv, cwd=tmp_path, stdout=subprocess.PIPE, check=False)
    rows = {row["check"]: row for row in json.loads(done.stdout)}
    for check, state, fix in [
        ("model unpriced", "warning", "price"),
        ("turn of poor", "failed", "raise the budget"),
        ("turn of lost", "failed", "files that exist"),
        ("turn of bare", "failed", "install that program"),
        ("check of red", "failed", "mend trunk"),
        ("setup of red", "warning", "pip install -q pytest"),
        ("python3 of own", "ok", ""),
        ("turn of own", "ok", ""),
    ]:
        assert rows[check]["state"] == state and fix in rows[check]["fix"], rows[check]
    assert done.returncode == 1 and len(vendor.seen) == len(models)
    assert sh(origin, "git branch") == "* trunk" and not (tmp_path / ".crewlet").exists()


PROGRAM = """#!{python}
import json, os, urllib.request
tools = [dict(name="a", input_schema=dict(type="object"))]
request = dict(model="claude-opus-4-5", max_tokens=9, system="x" * 80000, tools=tools)
url = os.environ["ANTHROPIC_BASE_URL"] + "/v1/messages"
urllib.request.urlopen(url, json.dumps(request).encode())
"""


def findings(folder, company, **variables):
    (folder / "company.yaml").write_text(json.dumps({"name": "A", **company}))
    argv = [sys.executable, "-m", "crewlet", "doctor", "-o", "json"]
    env = os.environ | variables
    done = subprocess.run(argv, cwd=folder, env=env, stdout=subprocess.PIPE, check=False)
    return {row["check"]: row for row in json.loads(done.stdout)}


@pytest.mark.real
@pytest.mark.certifies(3207)
@pytest.mark.parametrize("check", [{"check": "cat made"}, {}], ids=["with a check", "without"])
def test_doctor_runs_setup_once(tmp_path, origin, check):  # noqa: F811
    setup = f"echo ran >> {tmp_path}/runs; touch made"
    workspace = {"repo": "origin.git", "sandbox": "off", "setup": setup, **check}
    dev = {"name": "dev", "handler": {"command": ["true"]}, "workspace": workspace}
    rows = findings(tmp_path, {"roles": [dev]})
    assert rows["turn of dev"]["state"] == "ok"
    assert rows["check of dev"]["state"] == ("ok" if check else "warning")
    assert (tmp_path / "runs").read_text() == "ran\n"


@needs_bwrap
@pytest.mark.real
def test_doctor_tries_a_programs_budget_without_asking_its_vendor(tmp_path, origin):  # noqa: F811
    (tmp_path / "claude").write_text(PROGRAM.format(python=sys.executable))
    (tmp_path / "claude").chmod(0o700)
    roles = [
        {"name": name, "budget": {"day": usd}}
        for name, usd in [("poor", "0.2 USD"), ("rich", "5 USD")]
    ]
    with Vendor("OK").serving() as vendor:
        handler = {"program": "claude", "executable": "./claude", "base_url": vendor.url}
        workspace = {"repo": "origin.git", "network": [], "read": []}
        rows = findings(tmp_path, {"roles": roles, "handler": handler, "workspace": workspace})
    assert rows["budget of rich"]["detail"] == "it admits the program's first request"
    assert rows["budget of poor"]["state"] == "failed"
    assert "raise the budget" in rows["budget of poor"]["fix"]
    assert "sandbox of poor" not in rows
    assert vendor.seen == []


@pytest.mark.real
def test_doctor_asks_for_the_token_of_each_github_app(tmp_path):
    app = {"id": CLIENT_ID, "installation": INSTALLATION, "key": "${PEM}"}
    apps = {"right": app, "wrong": app | {"installation": 1}}
    with AppVendors().serving() as url:
        company = {"github_apps": apps, "api_urls": {"github": f"{url}/github"}}
        rows = findings(tmp_path, company | {"roles": [{"name": "Dev"}]}, PEM=pem())
    assert rows["GitHub App right"]["state"] == "ok"
    assert "check `id`, `installation`" in rows["GitHub App wrong"]["fix"]
