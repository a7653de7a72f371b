"""`doctor` fails on what would hold a seat, because it prepares a turn itself."""

import json
import subprocess
import sys

import pytest

from tests.doubles import Vendor
from tests.workspaces.conftest import needs_bwrap, origin, person, sh  # noqa: F401 - a fixture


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
        ("turn of lost", "failed", "paths that exist"),
        ("turn of bare", "failed", "install that program"),
        ("check of red", "failed", "mend trunk"),
        ("setup of red", "warning", "pip install -q pytest"),
        ("python3 of own", "ok", ""),
        ("turn of own", "ok", ""),
    ]:
        assert rows[check]["state"] == state and fix in rows[check]["fix"], rows[check]
    assert done.returncode == 1 and len(vendor.seen) == len(models)
    assert sh(origin, "git branch") == "* trunk" and not (tmp_path / ".crewlet").exists()
