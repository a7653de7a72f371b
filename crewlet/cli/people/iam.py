"""`crewlet iam`: the people of a company with `iam: true`, and the history of their changes."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

import click

from crewlet.cli.common.options import examples
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.remote_command import given_only, group
from crewlet.cli.common.state import Json, StateCall, read_options, write_options
from crewlet.cli.common.table import Column, columns_of
from crewlet.cli.common.terminal import visible
from crewlet.cli.people.token import ROLES

PEOPLE: Final = columns_of("login role seat email state", spare="email")
CHANGED: Final = columns_of("login role seat email state outcome", spare="email")
ENDED: Final = columns_of("login outcome")
TRAIL: Final = columns_of("at by act on changes", free="changes")

_login = click.argument("login")


@click.command("ls", epilog=examples("iam ls", "iam ls -o json"))
@read_options
def ls(call: StateCall, out: Output) -> None:
    """List the people and their roles."""

    def people() -> Iterator[Json]:
        after = ""
        while after is not None:
            reply = call("iam.ls", {"after": after})
            yield from reply["people"]
            after = reply["next"]

    out.rows(map(encode, people()), PEOPLE)


@click.command(
    "add",
    epilog=examples("iam add ada --role admin --seat ada --email ada@example.com"),
)
@_login
@click.option("--role", type=ROLES, required=True, help="A viewer reads, an operator also acts.")
@click.option("--seat", metavar="HANDLE", help="The human seat that the person acts as.")
@click.option("--email", metavar="ADDRESS", help="The address by which a sign-in finds them.")
@write_options
def add(call: StateCall, out: Output, **args: Any) -> None:
    """Add a person with a role.

    `crewlet invite LOGIN` then prints their login link."""
    out.written(call("iam.add", given_only(args)), CHANGED)


@click.command("set", epilog=examples("iam set ada --role admin", "iam set kim --disable"))
@_login
@click.option("--role", type=ROLES, help="It also applies to their tokens and sessions.")
@click.option("--seat", metavar="HANDLE", help="The human seat to act as, or '' for none.")
@click.option("--email", metavar="ADDRESS", help="The address for a sign-in, or '' for none.")
@click.option(
    "--disable/--enable",
    "disabled",
    default=None,
    help="Disabling ends their logins for good, and their rights in chats and forges.",
)
@click.option("--unlink", is_flag=True, help="Forget their account at the sign-in provider.")
@write_options
def set_(call: StateCall, out: Output, unlink: bool, **args: Any) -> None:
    """Change, disable or enable a person."""
    change = given_only({**args, "unlink": unlink or None})
    if len(change) == 1:  # it has only the login
        raise click.UsageError("name a change, such as --role or --disable")
    _print(out, call("iam.set", change), CHANGED)


@click.command("rm", epilog=examples("iam rm kim"))
@_login
@write_options
def rm(call: StateCall, out: Output, login: str) -> None:
    """Remove a person, and end their tokens and sessions."""
    _print(out, call("iam.rm", {"login": login}), ENDED)


def _print(out: Output, reply: Json, columns: Sequence[Column]) -> None:
    out.written(reply, columns)
    for warning in reply.get("warnings", ()) if out.format == "table" else ():
        note(visible(warning))


@click.command("end-all", epilog=examples("iam end-all ada", "iam end-all"))
@click.argument("login", required=False)
@write_options
def end_all(call: StateCall, out: Output, login: str | None) -> None:
    """End the tokens and sessions of one person, or of all.

    They can log in again. Machines' tokens stay: `crewlet token revoke` ends those."""
    reply = call("iam.end_all", given_only({"login": login}))
    everyone = out.format == "table" and login is None
    out.written({**reply, "login": "all people"} if everyone else reply, ENDED)


@click.command("trail", epilog=examples("iam trail", "iam trail ada -n 10"))
@click.argument("login", required=False)
@click.option(
    "-n", "--last", type=click.IntRange(1), default=100, show_default=True, help="How many."
)
@read_options
def trail(call: StateCall, out: Output, login: str | None, last: int) -> None:
    """List who changed which person, newest first."""

    def entries() -> Iterator[Json]:
        left = last
        before = None
        while left:
            args = given_only({"login": login, "before": before, "limit": min(left, 1000)})
            reply = call("iam.trail", args)
            yield from reply["entries"]
            before = reply["next"]
            left = 0 if before is None else left - len(reply["entries"])

    rows = entries() if out.format != "table" else map(_shown, entries())
    out.rows(map(encode, rows), TRAIL)


def _shown(entry: Json) -> Json:
    changes = ", ".join(f"{name}={value or 'none'}" for name, value in entry["changes"].items())
    on = entry["on"] or "all people"
    return {**entry, "at": f"{entry['at'][:19]}Z", "on": on, "changes": changes}


iam = group("iam", "People, their roles and their seats.", (ls, add, set_, rm, end_all, trail))
