"""`crewlet mcp`: the node's tools for an MCP client."""

import os
from pathlib import Path

import click

from crewlet.agents.mcp_server.address import VARIABLE
from crewlet.cli.common.exits import REFUSED, Failed
from crewlet.cli.common.options import data_option, examples
from crewlet.cli.seats.mcp_pipe import pipe
from crewlet.cli.seats.mcp_relay import Relay


@click.command(epilog=examples("mcp --data /srv/crewlet"))
@data_option
def mcp(data: Path) -> None:
    """Serve the node's tools to an MCP client over stdio.

    In a turn it serves the tools of the turn's seat. Elsewhere it serves an operator's assistant
    with tools that only read: status, seats, why and events; and with the tools of the tracker and
    the pages, which also write. It connects again after a restart of the node.
    """
    if path := os.environ.get(VARIABLE):
        raise click.exceptions.Exit(pipe(path))
    if os.environ.get("CREWLET_TURN_ID"):
        raise Failed(f"in a turn, `crewlet mcp` needs {VARIABLE}: pass the variable on", REFUSED)
    Relay(data).run()
