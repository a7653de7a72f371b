"""`crewlet workspace`: lists the git checkouts of a node."""

from __future__ import annotations

from typing import Final

import click

from crewlet.cli.remote_command import RemoteCommand, group
from crewlet.cli.table import Column

WORKSPACES: Final = (
    RemoteCommand(
        words="workspace ls",
        about="List this node's git checkouts and their unpushed work.",
        more="A checkout is deleted after EXPIRES, unless it has unpushed work.",
        params=(click.Argument(["handle"], required=False, default=""),),
        columns=(
            Column("seat"),
            Column("branch"),
            Column("state"),
            Column("unpushed", free=True),
            Column("expires_at", "expires", spare=1),
            Column("path"),
        ),
        examples="workspace ls\nworkspace ls dev -o json",
    ),
)

workspace = group("workspace", "Git checkouts of turns.", WORKSPACES)
