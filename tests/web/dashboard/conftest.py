"""Fixtures: one browser, real nodes, and tabs that are logged in to them.

A test that uses them is marked `long`, apart from the one that opens every page. Tests share `demo`
and `quiet`, so a test that changes a node starts its own with `site.running`.
"""

import os
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest

from tests.web.dashboard import site
from tests.web.dashboard.browser import Tab, chromium, chromium_path

AXE = "axe-core@4.14.1"


# The scope is the package because playwright keeps an event loop running in this thread, which
# would break `asyncio.run` in the tests of other folders.
@pytest.fixture(scope="package")
def browser():
    pytest.importorskip("playwright", reason="playwright is missing: pip install '.[test]'")
    if chromium_path() is None:
        pytest.skip("the dashboard is not opened in a browser: there is no chromium on PATH")
    with chromium() as started:
        yield started


@pytest.fixture(scope="package")
def demo(browser):
    """The demo company, with turns, tool calls, an ask and an approval that waits."""
    with site.running() as running:
        site.wait_for_the_demo(running)
        yield running


@pytest.fixture(scope="package")
def quiet(browser):
    """A company of `dev` and `qa` in which nothing has happened."""
    with site.running(site.QUIET) as running:
        yield running


@pytest.fixture
def open_tab(browser):
    """`open_tab(site, role="operator")` returns a `Tab`, which is closed after the test."""
    tabs = []

    def opened(running, role="operator", **options):
        tabs.append(Tab(browser, running.link(role), **options))
        return tabs[-1]

    yield opened
    for tab in tabs:
        tab.close()


@pytest.fixture(scope="package")
def axe(tmp_path_factory):
    """The source of axe-core: the file that CREWLET_AXE names, or else npm's package."""
    if named := os.environ.get("CREWLET_AXE"):
        return Path(named).read_text()
    note = f"accessibility is not checked: it needs npm to fetch {AXE}, or CREWLET_AXE=axe.min.js"
    if shutil.which("npm") is None:
        pytest.skip(note)
    folder = tmp_path_factory.mktemp("axe")
    command = ["npm", "pack", "--silent", "--prefer-offline", "--fetch-retries=0", AXE]
    if subprocess.run(command, cwd=folder, capture_output=True, check=False).returncode:
        pytest.skip(note)
    with tarfile.open(next(folder.glob("*.tgz"))) as package:
        return package.extractfile("package/axe.min.js").read().decode()
