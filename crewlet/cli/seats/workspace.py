"""`crewlet workspace`: lists the git checkouts of a node."""

from typing import Final

import click

from crewlet.cli.common.remote_command import RemoteCommand, group
from crewlet.cli.common.table import columns_of

WORKSPACES: Final = (
    RemoteCommand(
        words="workspace ls",
        about="List this node's git checkouts and their unpushed work.",
        more="A checkout is deleted after EXPIRES. Its unpushed work is saved first.",
        params=(click.Argument(["handle"], required=False, default=""),),
        columns=columns_of(
            "seat branch state unpushed expires_at:expires path",
            free="unpushed",
            spare="expires_at",
        ),
        examples="workspace ls\nworkspace ls dev -o json",
    ),
)

workspace = group("workspace", "Git checkouts of turns.", WORKSPACES)
