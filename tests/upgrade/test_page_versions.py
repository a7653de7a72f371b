"""A copy of the pages that release 0.2.0 wrote is migrated, although the process is killed."""

import signal
import subprocess
import sys

import apsw
import pytest

from crewlet.features.knowledge.pages import versions
from crewlet.storage.statelog.schema import ReadTables
from tests.released.checkout import RELEASE_WITH_AGENTS, checkout, environment

APPENDS = 120
BUILD = f"""
import apsw
from crewlet.domains.pages import commands
from crewlet.domains.pages.domain import PAGES
from crewlet.testing.statelog import DomainTester

copy = DomainTester(PAGES)
for command, args in [
    (commands.SET_SPACE, dict(key="eng")),
    (commands.CREATE, dict(space="eng", title="Log")),
    *((commands.CHANGE, dict(page="eng/Log", append=f"{{n:04}} " * 100)) for n in range({APPENDS})),
]:
    copy.write(command, command.args(**args))
with apsw.Connection("pages.db").backup("main", copy.db, "main") as backup:
    backup.step()
"""
MIGRATE = """
import os, sys
from pathlib import Path
from crewlet.features.knowledge.pages import versions
from crewlet.features.knowledge.pages.domain import PAGES
from crewlet.storage import sqlite
from crewlet.storage.statelog.copy import migration

left, shrink = int(sys.argv[1]), versions.shrink_oldest
def until_killed(*args):
    global left
    more, left = shrink(*args), left - 1
    return more if left else os.kill(os.getpid(), 9)

versions.shrink_oldest, migration.STEP_S = until_killed, -1
db, one = sqlite.open_writer(Path("pages.db")), migration.Migration(PAGES)
while not one.step(db):
    pass
"""


def texts(path):
    tables = ReadTables(apsw.Connection(str(path)))
    try:
        found = tables.all("SELECT page, text_version FROM revision ORDER BY version")
        return [versions.read(tables, *row) for row in found]
    finally:
        tables.db.close()


@pytest.mark.long
def test_every_version_is_readable_after_each_kill(tmp_path):
    released = environment(checkout(tmp_path / "code", RELEASE_WITH_AGENTS))
    subprocess.run([sys.executable, "-c", BUILD], cwd=tmp_path, env=released, check=True)
    path = tmp_path / "pages.db"
    before, size = texts(path), path.stat().st_size
    assert len(before) == APPENDS + 1
    for steps, code in ((1, -signal.SIGKILL), (40, -signal.SIGKILL), (-1, 0)):
        command = [sys.executable, "-c", MIGRATE, str(steps)]
        assert subprocess.run(command, cwd=tmp_path, check=False).returncode == code
        assert texts(path) == before
    assert path.stat().st_size < size / 4
