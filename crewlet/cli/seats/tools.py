"""`crewlet tools`: list, show and call the MCP tools of a seat, and log in to their servers."""

import json
import sys
from pathlib import Path
from typing import Any

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import Failed
from crewlet.cli.common.groups import OrderedGroup
from crewlet.cli.common.node_client import ask, ask_one
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible, visible_lines

COLUMNS = columns_of("tool access rules description", free="description")
DESCRIPTION_CHARS = 80


@click.group(cls=OrderedGroup)
def tools() -> None:
    """The MCP tools of a seat."""


@tools.command(
    epilog=examples(
        "tools ls triage",
        "tools ls triage --all -o jsonl",
        notes="Exit codes: 0 listed, 1 a problem would hold the seat, 3 no such seat.",
    )
)
@click.argument("handle")
@click.option("--all", "every", is_flag=True, help="Include the tools that are not offered.")
@remote_options
def ls(handle: str, every: bool, data: Path, out: Output) -> None:
    """List the tools that a seat is offered.

    The seat's node asks each server anew, and starts it if necessary. Standard error gets the
    places where the company file and a server disagree, the schemas that were fitted to models,
    and the fields of a server's answers that are not used; with --all, every unused field.
    """
    reply = ask(data, "tools.ls", {"handle": handle, "all": every}, is_slow=True)
    rows = [json.loads(row) for row in reply]
    listed = [row for row in rows if "problem" not in row]
    if out.format == "table":
        listed = [{**row, "description": _first_line(row["description"])} for row in listed]
    out.rows(map(encode, listed), COLUMNS)
    for row in rows:
        if row.get("level") in ("note", "warning"):
            click.echo(f"crewlet: {row['level']}: {visible(row['problem'])}", err=True)
        for line in row.get("stderr", ()):
            click.echo(f"{row['server']} | {visible(line)}", err=True)
    if errors := [row["problem"] for row in rows if row.get("level") == "error"]:
        raise Failed(visible("; ".join(errors)))


@tools.command(epilog=examples("tools show triage github__add_issue_comment"))
@click.argument("handle")
@click.argument("tool")
@remote_options
def show(handle: str, tool: str, data: Path, out: Output) -> None:
    """Show a tool's description, rules and arguments."""
    row = ask_one(data, "tools.show", {"handle": handle, "tool": tool})
    if out.format != "table":
        out.one(row)
        return
    facts = json.loads(row)
    schema = json.dumps(facts.pop("parameters"), indent=2, ensure_ascii=False)
    out.one(encode(facts))
    _print(f"\n{schema}")


@tools.command(
    epilog="""\b
Examples:
  crewlet tools call triage github__get_issue '{"owner": "acme", "repo": "app", "number": 7}'
  cat arguments.json | crewlet tools call triage board__comment -
\b
Exit codes: 0 done, 1 the call failed or its outcome is unknown, 3 refused.
"""
)
@click.argument("handle")
@click.argument("tool")
@click.argument("arguments", default="{}")
@click.option("--yes", is_flag=True, help="Approve the call of a tool that needs approval.")
@click.option(
    "--answer",
    "answers",
    multiple=True,
    metavar="TEXT",
    help="Answer a question that the server asks during the call; once for each question.",
)
@remote_options
def call(
    handle: str,
    tool: str,
    arguments: str,
    yes: bool,
    answers: tuple[str, ...],
    data: Path,
    out: Output,
) -> None:
    """Call a tool with the seat's credentials, and print its result.

    ARGUMENTS is a JSON object; `-` reads it from standard input. The call has its real effect. It
    is recorded as an operator's action and refused to the processes of a turn.
    """
    request = {"handle": handle, "tool": tool, "arguments": _decoded(arguments), "yes": yes}
    request |= {"answers": answers} if answers else {}
    row = ask_one(data, "tools.call", request)
    result = json.loads(row)
    if out.format != "table":
        out.one(row)
    elif not result["failed"]:
        _print(result["text"])
    if result["failed"]:
        unknown = "; the call may have taken effect" if result["unknown"] else ""
        raise Failed(f"{result['tool']} failed: {visible_lines(result['text'][:2000])}{unknown}")


@tools.command(
    epilog=examples(
        "tools login triage linear",
        "tools login triage linear --port 8976 --no-browser",
        notes="Exit codes: 0 logged in, 1 the login failed, 3 the server has no login.",
    )
)
@click.argument("handle")
@click.argument("server")
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    default=0,
    help="The local port that the browser returns to; by default a free one.",
)
@click.option("--no-browser", is_flag=True, help="Only print the address to open.")
@remote_options
def login(handle: str, server: str, port: int, no_browser: bool, data: Path, out: Output) -> None:
    """Log in to a tool server that has `oauth`.

    Open the address that it prints. If the browser runs on another machine, paste the address at
    which it ends. All nodes then use and renew the tokens.
    """
    from crewlet.cli.seats.login_callback import Callback

    which = {"handle": handle, "server": server}
    with Callback(port) as callback:
        started = json.loads(ask_one(data, "tools.authorize", {**which, "port": callback.port}))
        click.echo(f"Open this address to log in:\n{visible(started['url'])}", err=True)
        click.echo("If the browser cannot load the last page, paste its address here.", err=True)
        url = callback.wait(started["state"], "" if no_browser else started["url"])
    row = ask_one(data, "tools.login", {**which, "callback": url})
    if out.format != "table":
        out.one(row)
    else:
        _print(f"logged in to {server}; a seat that waited for it resumes within a minute")


@tools.command(epilog=examples("tools logout triage linear"))
@click.argument("handle")
@click.argument("server")
@remote_options
def logout(handle: str, server: str, data: Path, out: Output) -> None:
    """Delete a login's tokens, and ask their issuer to revoke them."""
    row = ask_one(data, "tools.logout", {"handle": handle, "server": server})
    if out.format != "table":
        out.one(row)
    else:
        revoked = "revoked" if json.loads(row)["revoked"] else "did not revoke any of"
        _print(f"logged out of {server}; the issuer {revoked} the tokens")


def _decoded(text: str) -> dict[str, Any]:
    try:
        value = json.loads(sys.stdin.buffer.read() if text == "-" else text)
        # Only a check: `loads` accepts NaN and unpaired surrogates, and this raises for them.
        json.dumps(value, allow_nan=False, ensure_ascii=False).encode()
    except (ValueError, RecursionError) as error:
        raise click.UsageError(f"ARGUMENTS is not valid JSON: {error}") from None
    if not isinstance(value, dict):
        raise click.UsageError("""ARGUMENTS must be a JSON object, such as '{"number": 7}'""")
    return value


def _first_line(text: str) -> str:
    line = text.strip().partition("\n")[0]
    return line if len(line) <= DESCRIPTION_CHARS else line[: DESCRIPTION_CHARS - 3] + "..."


def _print(text: str) -> None:
    """Print a server's text. On a terminal, its control characters are escaped."""
    if sys.stdout.isatty():
        text = visible_lines(text)
    sink.write_text(text if text.endswith("\n") else f"{text}\n")
