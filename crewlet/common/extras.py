"""Builds the command, for a message to the user, that adds packages to this installation.

The command never asks an index for crewlet itself, because another project has that name on PyPI.
"""

import re
import shlex
import sys
from importlib.util import find_spec
from pathlib import Path


def extra_command(extra: str) -> str:
    """Return the command that installs the packages of one of crewlet's extras."""
    from importlib import metadata  # slow to import

    try:
        lines = metadata.requires("crewlet") or []
    except metadata.PackageNotFoundError:  # a checkout on PYTHONPATH
        lines = []
    marker = re.compile(rf"""extra *== *['"]{extra}['"]""")
    packages = [line.partition(";")[0].strip() for line in lines if marker.search(line)]
    return install_command(*packages or [f"{Path(__file__).parents[2]}[{extra}]"])


def install_command(*arguments: str) -> str:
    """Return `pip install` for the running environment. Those of pipx and uv have no pip."""
    environment = Path(sys.prefix)
    if (environment / "pipx_metadata.json").exists():
        command = ["pipx", "runpip", environment.name, "install"]
    elif find_spec("pip") is None:
        command = ["uv", "pip", "install", "--python", sys.executable]
    else:
        command = [sys.executable, "-m", "pip", "install"]
    return shlex.join([*command, *arguments])
