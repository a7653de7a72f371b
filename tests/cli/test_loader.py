"""A command line imports only its own command, and behaves as it does among all."""

import subprocess
import sys
from importlib import import_module

import pytest

from crewlet.cli.app import app, run
from crewlet.cli.loader import MODULE_OF, load

LIST_MODULES = """
import atexit, sys
atexit.register(lambda: print(*sys.modules))
from crewlet.cli.entry import main
main()
"""


@pytest.mark.parametrize("name", MODULE_OF)
def test_a_command_alone_is_the_same_as_among_all(name, capsys):
    assert getattr(import_module(f"crewlet.cli.{MODULE_OF[name]}"), name) is app.commands[name]
    for words in ([name, "-h"], [name, "--version"]):
        assert (load(words)(), capsys.readouterr()) == (run(words), capsys.readouterr())


@pytest.mark.real
@pytest.mark.parametrize("group", ["work", "seat", "event"])
def test_a_listing_imports_neither_all_commands_nor_asyncio(group, tmp_path):
    command = [sys.executable, "-c", LIST_MODULES, group, "ls", "--data", str(tmp_path)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "no crewlet node runs" in done.stderr
    assert {"crewlet.cli.commands", "asyncio", "importlib.metadata"}.isdisjoint(done.stdout.split())
