"""Write the files in `recorded/` from the code of the release: `python -m tests.released.record`.

Run this after adding a check to a program. It never runs today's code.
"""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.released.checkout import (
    LAST_RELEASE,
    RELEASE_WITH_AGENTS,
    RELEASE_WITH_PEOPLE,
    WITH_CALLS,
    WITH_CLIENTS,
    WITH_HOSTS,
    WITH_INQUIRIES,
    WITH_LANDINGS,
    WITH_MERGES,
    WITH_REFLECTIONS,
    checkout,
    environment,
)
from tests.released.runner import HERE, run_program

RECORDING = ("command_line", "config_files", "handlers")
LATER = (
    ("0.2", RELEASE_WITH_AGENTS, "agents"),
    ("0.3", RELEASE_WITH_PEOPLE, "team"),
    ("078e6b54", WITH_MERGES, "merges"),
    ("e80f399e", WITH_LANDINGS, "landings"),
    ("0.5", WITH_CALLS, "calls"),
    ("0.6", WITH_CLIENTS, "clients"),
    ("0.6.1", WITH_HOSTS, "hosts"),
    ("0.7", WITH_INQUIRIES, "inquiries"),
    ("0.8", WITH_REFLECTIONS, "reflections"),
    ("0.9", LAST_RELEASE, "tasks"),
)
"""The version, commit and program of each release after the first. 0.3.1 and 0.4.0 go by their
commits."""

# Reads internals of the release, so it is not one of the programs.
TABLES = """
import json, sys
from pathlib import Path
import click
from crewlet.cli.app import app
from crewlet.company.keys import COMPANY_SECTIONS
from crewlet.company.node_file import NODE_SECTIONS

def commands(group, prefix=""):
    for name in group.list_commands(click.Context(group)):
        command = group.get_command(None, name)
        if isinstance(command, click.Group):
            yield from commands(command, f"{prefix}{name} ")
        else:
            options = [one for one in command.params if isinstance(one, click.Option)]
            yield prefix + name, {
                flag: not one.is_flag for one in options for flag in one.opts + one.secondary_opts
            }

keys = {
    section: {
        spelling: f"{key.shape} {key.of}".strip()
        for name, key in table.items()
        for spelling in (name, *key.spellings)
    }
    for section, table in {**COMPANY_SECTIONS, **NODE_SECTIONS}.items()
}
for name, value in {"commands": dict(commands(app)), "keys": keys}.items():
    Path(sys.argv[1], f"{name}.json").write_text(json.dumps(value, indent=1) + "\\n")
"""


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        env = environment(checkout(Path(folder, "release")))
        subprocess.run([sys.executable, "-c", TABLES, HERE / "recorded"], env=env, check=True)
        for name in RECORDING:
            print(f"recording {name}")
            run_program(name, env, "--record")
        for version, commit, program in LATER:
            env = environment(checkout(Path(folder, version), commit))
            subprocess.run([sys.executable, "-c", TABLES, folder], env=env, check=True)
            shutil.copy(Path(folder, "commands.json"), HERE / f"recorded/commands-{version}.json")
            run_program(program, env, "--record")


if __name__ == "__main__":
    main()
