import os
import tempfile
from pathlib import Path

import pytest

from crewlet.company import env_file
from tests.defaults.acme import KEY, Acme
from tests.doubles import Vendor


@pytest.fixture
def folder(monkeypatch):
    """The company's folder, beside a home. Each sandbox hides /tmp, so both are outside it."""
    for name in list(os.environ):
        if name.upper().endswith(("_KEY", "_TOKEN", "_HOME", "_PROXY")):
            monkeypatch.delenv(name)
    with tempfile.TemporaryDirectory(prefix="cr-", dir="/var/tmp") as root:
        home, folder = (Path(root).resolve() / name for name in ("home", "acme"))
        home.mkdir()
        folder.mkdir()
        monkeypatch.setenv("HOME", str(home))
        monkeypatch.setenv("ANTHROPIC_API_KEY", KEY)
        yield folder
    env_file.export({}, bool)


@pytest.fixture
def vendor():
    with Vendor(thoughts=0).serving() as vendor:
        yield vendor


@pytest.fixture
def acme(folder, vendor):
    with Acme(folder, vendor) as acme:
        yield acme
