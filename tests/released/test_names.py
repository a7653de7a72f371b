"""The names that the released docs show still import, or the changelog gives their successors."""

import io
import re
import sys
import tarfile
from importlib import import_module
from pkgutil import resolve_name

import pytest
from click.testing import CliRunner

from crewlet.cli.check import check
from tests.released.checkout import ROOT, archive

DOCUMENTED = "6e93fe80"
SECTION = re.compile(r"^## ((?:actors|crewlet)[\w.]*)\n(.*?)(?=^## |\Z)", re.M | re.S)


def renamed():
    """Return the changelog's table of modules and top-level names, as (old, new)."""
    changelog = (ROOT / "CHANGELOG.md").read_text()
    return re.findall(r"^\| `((?:actors|crewlet)\.[\w.]+)` \| `([\w.]+)` \|$", changelog, re.M)


def released_names():
    """Yield each module of the released Python reference with each name that it lists."""
    page = "docs/reference/python.md"
    with tarfile.open(fileobj=io.BytesIO(archive(DOCUMENTED, page))) as files:
        text = files.extractfile(page).read().decode()
    for module, rows in SECTION.findall(text):
        described = re.findall(r"^\| `(\w+)` \|", rows, re.M)
        listed = re.findall(r"`(\w+)`", "".join(re.findall(r"^(?:Also: |`).*", rows, re.M)))
        yield from ((module, name) for name in described + listed)


@pytest.mark.real
def test_each_name_of_the_released_reference_imports_unless_the_changelog_renames_it():
    gone = {old for old, _ in renamed()}
    names = [one for one in released_names() if not {one[0], ".".join(one)} & gone]
    assert len(names) > 500
    assert [
        (module, name) for module, name in names if not hasattr(import_module(module), name)
    ] == []


def test_each_successor_exists():
    assert len([resolve_name(new) for _, new in renamed()]) > 10


@pytest.mark.parametrize("old", [old for old, _ in renamed()])
def test_check_finds_a_handler_that_imports_an_old_name(old, tmp_path, monkeypatch):
    monkeypatch.setattr("sys.path", [*sys.path])
    module, _, name = old.rpartition(".")
    (tmp_path / "old_clerk.py").write_text(f"from {module} import {name}\ndef work(turn): ...\n")
    company = tmp_path / "company.yaml"
    company.write_text("name: T\nroles: [{name: dev}]\nhandler: {python: 'old_clerk:work'}\n")
    result = CliRunner().invoke(check, [str(company), "--import"], standalone_mode=False)
    assert result.return_value == 1
    assert "CHANGELOG.md has the new one" in result.stdout
