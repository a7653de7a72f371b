"""`crewlet backup`, `restore` and `retention re-anchor` on a real node."""

import json
import shutil
import stat
import subprocess
import sys

import pytest

from tests.end_to_end.harness import COMPANY, Company, until

pytestmark = [pytest.mark.long, pytest.mark.certifies(276)]


@pytest.fixture
def company(tmp_path):
    return Company(tmp_path, f"{COMPANY}project: ENG\nspace: eng\n")


def run(company, *words, code=0):
    """Return the JSON that a command prints or, if it must fail, its message."""
    command = [sys.executable, "-m", "crewlet", *map(str, words), "--data", company.data]
    done = subprocess.run([*command, "-o", "json"], input="", capture_output=True, text=True)
    assert done.returncode == code, done.stderr
    return done.stderr if code else json.loads(done.stdout)


def titles(company):
    return sorted(item["title"] for item in run(company, "work", "ls"))


def states(node):
    return [log["nodes"][0]["state"] for log in node.call("retention.status")]


def backed_up(company):
    """One item and one page are in the backup, and one item is not."""
    folder = company.folder / "backup"
    with company.running():
        run(company, "work", "new", "before")
        run(company, "page", "new", "eng/Runbook", "--body", "restart the kiln")
        run(company, "backup", folder)
        run(company, "work", "new", "after")
        assert "not empty" in run(company, "backup", folder, code=2)
        assert "running node" in run(company, "restore", folder, code=3)
    return folder


def test_a_lost_data_folder_comes_back_as_of_the_backup(company):
    folder = backed_up(company)
    assert {stat.S_IMODE(path.stat().st_mode) for path in folder.iterdir()} == {0o600}
    assert stat.S_IMODE(folder.stat().st_mode) == 0o700
    shutil.rmtree(company.data)
    for log in ("tracker", "pages"):  # without the broker's streams
        run(company, "restore", folder, "--log", log)
    with company.running() as node:
        until(lambda: states(node) == ["wrong_stream"] * 2)
        assert "--yes" in run(company, "retention", "re-anchor", "tracker", code=3)
        for log in ("tracker", "pages"):
            run(company, "retention", "re-anchor", log, "--yes")
        assert titles(company) == ["before"]
        assert "Runbook" in str(run(company, "page", "search", "kiln"))
        assert run(company, "work", "new", "later")["key"] == "ENG-2"
        run(company, "work", "comment", "ENG-1", "still here")
    with company.running() as node:
        assert (titles(company), states(node)) == (["before", "later"], ["ok", "ok"])


def test_a_restored_copy_catches_up_if_the_broker_has_the_later_records(company):
    folder = backed_up(company)
    assert "--replace" in run(company, "restore", folder, code=3)
    run(company, "restore", folder, "--replace")
    assert len(list(company.data.glob("state/*.replaced-*.db"))) == 2
    with company.running():
        assert titles(company) == ["after", "before"]
    with company.running("--mode", "maintenance") as node:
        assert states(node) == ["maintenance"] * 2
        assert "maintenance" in run(company, "work", "new", "refused", code=3)
