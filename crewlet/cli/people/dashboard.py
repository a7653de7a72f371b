"""`crewlet dashboard` and `crewlet invite`: print a link that logs a browser in."""

import json
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common.exits import Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.remote_command import given_only
from crewlet.cli.people.token import ROLES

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
    adds_seat = name and role != "viewer"
    printed_warning = _warn_of_restart(data) if adds_seat and out.format == "table" else ""
    _print_link(ask(data, "invite", args), out, printed_warning)


def _warn_of_restart(data: Path) -> str:
    """Print and return the node's warning that a restart would undo a new seat, or return ''."""
    with suppress(Failed):  # the invitation gets the error that matters
        (chart,) = map(json.loads, ask(data, "company.show"))
        if warning := chart.get("restart_warning"):
            click.echo(warning, err=True)
            return str(warning)
    return ""


def _print_link(rows: Iterable[bytes], out: Output, printed_warning: str = "") -> None:
    """Print the login link and its warnings, but do not repeat `printed_warning`."""
    for row in rows:
        if out.format == "table":
            link = json.loads(row)
            click.echo(link["url"])
            for warning in link.get("warnings", ()):
                if warning != printed_warning:
                    click.echo(warning, err=True)
        else:
            out.one(row)
