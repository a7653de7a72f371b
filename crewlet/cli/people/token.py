"""`crewlet token`: creates, lists and revokes the tokens of the HTTP API."""

import json
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.remote_command import DONE, RemoteCommand, given_only, group
from crewlet.cli.common.table import columns_of

ROLES: Final = click.Choice(["viewer", "operator", "admin"])

EPILOG: Final = """\b
Examples:
  crewlet token create prometheus --days 365
  crewlet token create deploy --role operator -o json
  crewlet token create laptop --role operator --person ada
"""


@click.command(epilog=EPILOG, short_help="Create a token and print it once.")
@click.argument("name")
@click.option(
    "--role", type=ROLES, default="viewer", show_default=True, help="An operator may also act."
)
@click.option(
    "--days",
    type=click.FloatRange(0, 3650, min_open=True),
    default=90,
    metavar="N",
    show_default=True,
    help="Days until the token expires.",
)
@click.option(
    "--person", metavar="LOGIN", help="The person whose token it is. Default: a machine's."
)
@remote_options
def create(name: str, role: str, days: float, person: str | None, data: Path, out: Output) -> None:
    """Create a token and print it once.

    Send it as `Authorization: Bearer TOKEN` to any node of the fleet.
    """
    args = given_only({"name": name, "role": role, "days": days, "person": person})
    for row in ask(data, "token.create", args):
        if out.format != "table":
            out.one(row)
            continue
        created = json.loads(row)
        click.echo(created["token"])
        until = created["expires_at"][:10]
        click.echo(f"{name}: {role} until {until}; the token cannot be shown again", err=True)


TOKENS: Final = (
    RemoteCommand(
        words="token ls",
        about="List tokens, login links and browser sessions.",
        columns=columns_of(
            "name kind person role state created_by:by expires_at:expires", spare="created_by"
        ),
        examples="token ls\ntoken ls -o json",
    ),
    RemoteCommand(
        words="token revoke",
        about="Revoke a token or a session on every node.",
        more="Its open streams are closed.",
        params=(click.Argument(["name"]),),
        columns=DONE,
        examples="token revoke prometheus",
    ),
)

token = group("token", "Tokens of the HTTP API.", (create, *TOKENS))
