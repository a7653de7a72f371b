"""Programs written against the release run unchanged on today's code.

If one fails, restore the released interface: do not edit the program or the files in
`recorded/`. New fields, keys and flags are allowed. A new check must pass on the release too:

    python -m tests.released.record
    python -m pytest tests/released -m long
"""

import os
import subprocess
import sys

import click
import pytest
import yaml

from crewlet.cli.app import app
from tests.released.checkout import ROOT, checkout, environment
from tests.released.programs.support import FILES, fields, load, missing
from tests.released.record import LATER
from tests.released.runner import PROGRAMS, run_program

SMOKE = ("config_files", "webhooks")


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("release"))


@pytest.mark.real
@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=pytest.mark.quick if name in SMOKE else ()) for name in PROGRAMS],
)
def test_a_released_program_runs_on_todays_code(name):
    run_program(name, {**os.environ, "PYTHONPATH": str(ROOT)})


@pytest.mark.long
@pytest.mark.parametrize("name", PROGRAMS)
def test_a_released_program_runs_on_the_release(name, release, tmp_path):
    commits = {program: commit for _, commit, program in LATER}
    code = checkout(tmp_path, commits[name]) if name in commits else release
    run_program(name, environment(code))


@pytest.mark.parametrize("version", [version for version, _, _ in LATER])
def test_every_command_and_flag_of_a_later_release_exists(version):
    for line, flags in load(f"commands-{version}").items():
        command = app
        for word in line.split():
            command = command.get_command(click.Context(command), word)
            assert command is not None, line
        options = [one for one in command.params if isinstance(one, click.Option)]
        today = {flag: not one.is_flag for one in options for flag in one.opts + one.secondary_opts}
        assert flags.items() <= today.items(), line


@pytest.mark.real
def test_a_process_of_the_release_imports_none_of_todays_code(release):
    script = (
        "import importlib.util, actors, crewlet\n"
        "print(actors.__file__, crewlet.__file__, importlib.util.find_spec('crewlet.turns'))"
    )
    command = [sys.executable, "-c", script]
    out = subprocess.check_output(command, env=environment(release), cwd=ROOT, text=True)
    assert out == f"{release}/actors/__init__.py {release}/crewlet/__init__.py None\n"


def keys_in(table, section, sections):
    for key, value in table.items():
        yield section, key
        shape, _, inner = sections[section][key].partition(" ")
        if inner:
            tables = value.values() if shape == "named" else value if shape == "tables" else [value]
            for one in tables:
                yield from keys_in(one, inner, sections)


def test_the_sample_files_use_every_released_key_and_spelling():
    sections, used = load("keys"), set()
    for path in FILES.glob("*.yaml"):
        # BaseLoader keeps the key `on` a string.
        table = yaml.load(path.read_text(), yaml.BaseLoader)
        top = "company" if path.name.startswith("company") else "node file"
        used.update(keys_in(table, top, sections))
    assert used == {(section, key) for section, keys in sections.items() for key in keys}


@pytest.mark.parametrize(
    ("today", "lost"),
    [
        ([{"id": "a", "seats": 1, "new": True}], []),
        ([{"id": "a"}], ["ls: [].seats: int"]),
        ([{"id": "a", "seats": "1"}], ["ls: [].seats: int"]),
        ([{"id": None, "seats": 1}], ["ls: [].id: str"]),
    ],
)
def test_a_field_may_be_added_but_not_removed_or_retyped(today, lost):
    assert missing({"ls": fields([{"id": "a", "seats": 2}])}, {"ls": fields(today)}) == lost
