"""What a command has confirmed is there after a power cut."""

import sys

import pytest

from crewlet.company import env_file
from crewlet.company.company_file import replace_text
from crewlet.features.knowledge.pages.folder.state import write_file
from tests.agents.workspaces.conftest import sh
from tests.web.dashboard.site import QUIET, ROOT, Site

pytestmark = [pytest.mark.real, pytest.mark.certifies(1363)]


def crewlet(folder, words):
    return sh(folder, f"{sys.executable} -m crewlet {words}", {"PYTHONPATH": str(ROOT)})


def assert_survives(machine):
    def contents():
        files = (one for one in machine.folder.rglob("*") if one.name != "node.lock")
        return {one: one.read_bytes() for one in files if one.is_file()}

    before = contents()
    machine.cut(names=False)
    assert before
    assert contents() == before


def test_a_secret_and_the_line_that_hides_it_from_git_survive(machine):
    env_file.write(machine.folder, "TOKEN", "example")
    assert_survives(machine)


def test_an_exported_page_survives(machine):
    write_file(machine.folder / "docs/start.md", b"# Start\n")
    assert_survives(machine)


def test_a_new_company_and_an_edit_of_it_survive(machine):
    crewlet(machine.folder, "init new/acme")
    assert_survives(machine)
    file = machine.folder / "new/acme/company.yaml"
    replace_text(file, file.read_text(), QUIET)
    assert_survives(machine)


def test_a_backup_and_its_restore_survive(machine):
    site = Site(machine.folder.parent, f"{QUIET}project: ENG\n")
    site.start()
    try:
        site.text("backup", str(machine.folder / "backups/monday"))
    finally:
        site.stop()
    assert_survives(machine)
    crewlet(machine.folder, "restore backups/monday --data new/data")
    assert_survives(machine)
