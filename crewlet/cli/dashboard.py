"""`crewlet dashboard` and `crewlet invite`: print a link that logs a browser in."""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import click

from crewlet.cli.node_client import ask
from crewlet.cli.options import examples, remote_options
from crewlet.cli.output import Output
from crewlet.cli.remote_command import given_only
from crewlet.cli.token import ROLES

EPILOG: Final = """\b
Examples:
  crewlet dashboard
  crewlet dashboard --person ada
  crewlet dashboard --role viewer -o json
"""


_role = click.option(
    "--role", type=ROLES, help="The highest role. Default: the person's, else operator."
)


@click.command(epilog=EPILOG, short_help="Print a login link for the dashboard.")
@_role
@click.option(
    "--person",
    metavar="LOGIN",
    help="The person to act as, or '' for none. Default: you, else `first_admin`.",
)
@remote_options
def dashboard(role: str | None, person: str | None, data: Path, out: Output) -> None:
    """Print a login link for the dashboard.

    The link works once, within a minute. The browser then stays logged in for 12 hours.
    """
    _print_link(ask(data, "dashboard", given_only({"role": role, "person": person})), out)


@click.command(
    epilog=examples("invite ada", "invite kim --name 'Kim Lee'", "invite bob --role viewer"),
    short_help="Print a login link for another person.",
)
@click.argument("person")
@click.option("--name", metavar="NAME", help="Add PERSON first, with a human seat of this name.")
@click.option("--email", metavar="ADDRESS", help="A new person's address, for a sign-in.")
@_role
@remote_options
def invite(
    person: str,
    role: str | None,
    data: Path,
    out: Output,
    name: str | None = None,
    email: str | None = None,
) -> None:
    """Print a link that logs a browser in as PERSON: a login, or without `iam` a human seat.

    The link works once, within a day. The session ends 30 days after the last visit, or with
    `crewlet token revoke`.
    """
    args = given_only({"person": person, "role": role, "name": name, "email": email})
    _print_link(ask(data, "invite", args), out)


def _print_link(rows: Iterable[bytes], out: Output) -> None:
    for row in rows:
        if out.format == "table":
            link = json.loads(row)
            click.echo(link["url"])
            for warning in link.get("warnings", ()):
                click.echo(warning, err=True)
        else:
            out.one(row)
