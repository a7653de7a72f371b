"""Links to pages of the dashboard, and `--web`, which opens one."""

import json
import os
import sys
from pathlib import Path
from typing import Final
from urllib.parse import quote

import click

from actors import syscalls
from crewlet.cli.common.exits import Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.output import Output, encode

web_option: Final = click.option("--web", is_flag=True, help="Open it in the dashboard instead.")


def link_to(data: Path, *path: str) -> str:
    """Return the address of a page, or '' if the node names no dashboard.

    It never raises Failed, because it is called after a write that has already succeeded.
    """
    try:
        (row,) = ask(data, "status")
    except Failed:
        return ""
    dashboard: str = json.loads(row).get("dashboard", "")
    return dashboard and f"{dashboard}/{_route(path)}"


def _route(path: tuple[str, ...]) -> str:
    return "#/" + "/".join(quote(step, safe="") for step in path)


def open_page(data: Path, out: Output, *path: str) -> None:
    """Print the page's address, and open it if a person with a browser is at the terminal.

    The address has no login code, because other users can read a browser's arguments.
    """
    (row,) = ask(data, "dashboard", {"role": "viewer"})
    url = json.loads(row)["url"].partition("#")[0] + _route(path)
    if out.format != "table":
        out.one(encode({"url": url}))
        return
    click.echo(url)
    has_browser = any(map(os.environ.get, ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER")))
    if sys.stdout.isatty() and (syscalls.MACOS or has_browser):
        import webbrowser

        webbrowser.open(url)
