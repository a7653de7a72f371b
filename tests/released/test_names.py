"""The names and commands that the released docs show remain, or the changelog gives the step."""

import io
import re
import shlex
import sys
import tarfile
from importlib import import_module
from pkgutil import resolve_name

import click
import pytest
from click.testing import CliRunner

from crewlet.cli.app import app, run
from crewlet.cli.setup.check import check
from tests.released.checkout import LAST_RELEASE, ROOT, WITH_ALL_NAMES, archive

COMMAND = re.compile(r"^## ([a-z -]+)\n(.*?)(?=^## |\Z)", re.M | re.S)
SECTION = re.compile(r"^## ((?:actors|crewlet)[\w.]*)\n(.*?)(?=^## |\Z)", re.M | re.S)


def renamed():
    """Return the changelog's table of modules and top-level names, as (old, new)."""
    changelog = (ROOT / "CHANGELOG.md").read_text()
    return re.findall(r"^\| `((?:actors|crewlet)\.[\w.]+)` \| `([\w.]+)` \|$", changelog, re.M)


def released_page(name, release=LAST_RELEASE):
    page = f"docs/reference/{name}"
    with tarfile.open(fileobj=io.BytesIO(archive(release, page))) as files:
        return files.extractfile(page).read().decode()


def released_names():
    """Yield each module of the released Python reference with each name that it lists.

    Later releases list fewer names, and the others keep working."""
    pages = (released_page("python.md", one) for one in {WITH_ALL_NAMES, LAST_RELEASE})
    for module, rows in (section for page in pages for section in SECTION.findall(page)):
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


@pytest.mark.real
def test_each_command_and_option_of_the_released_reference_exists():
    sections = COMMAND.findall(released_page("commands.md"))
    assert len(sections) > 150
    gone = []
    for line, text in sections:
        command = app
        for word in line.split():
            command = command.get_command(click.Context(command), word)
        if command is None:
            gone.append(line)
            continue
        options = " ".join(re.findall(r"^\| `(-.*?)` \|", text, re.M))
        shown = re.findall(r"(?<!\S)--?[a-zA-Z][\w-]*", options)
        today = {flag for one in command.params for flag in one.opts + one.secondary_opts}
        assert set(shown) <= today, line
    assert gone == []


@pytest.mark.parametrize("line", ["seat keep dev", "seat memory dev", "shell -c 'seat keep dev'"])
def test_a_command_that_is_gone_leads_to_the_changelog(line, capsys):
    assert run(shlex.split(line)) == 2
    assert "CHANGELOG.md has the step" in capsys.readouterr().err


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
