"""`crewlet webhook test`: send a signed test delivery and show whom it woke."""

import json
from pathlib import Path
from typing import Any, BinaryIO

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import Failed
from crewlet.cli.common.groups import OrderedGroup
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.table import pairs
from crewlet.common.text_files import NotText, decoded

EPILOG = """\b
Examples:
  crewlet webhook test github --event issues.opened --assignee dev
  crewlet webhook test github --event issue_comment.created --author dev
  crewlet webhook test github --event push --payload -
  crewlet webhook test generic/deploys --event failed
\b
WHO is a handle, or a user name at the vendor. Woken seats run a real turn.
The exit code is 0 if a seat was woken, else 1.
"""


@click.group(cls=OrderedGroup)
def webhook() -> None:
    """Test deliveries."""


@webhook.command("test", epilog=EPILOG)
@click.argument("source")
@click.option("--event", metavar="TYPE", help="The event type; default: a new issue or message.")
@click.option("--assignee", metavar="WHO", help="The assigned user; in a chat, the mentioned one.")
@click.option("--author", metavar="WHO", help="The item's author; default: the sender.")
@click.option("--sender", metavar="WHO", help="The acting user; default: an outsider.")
@click.option("--text", help="The text of the item, comment or message.")
@click.option("--label", "labels", multiple=True, metavar="NAME", help="A label; may be repeated.")
@click.option("--repo", metavar="NAME", help="The repository (OWNER/NAME) or Jira project.")
@click.option(
    "--number", type=click.IntRange(1, 10**12), metavar="N", help="The item; default: a new one."
)
@click.option(
    "--payload", type=click.File("rb"), metavar="FILE", help="Send this JSON; - is standard input."
)
@remote_options
def send_test(data: Path, out: Output, payload: BinaryIO | None, **options: Any) -> None:
    """Send a signed test delivery and show whom it woke.

    The node signs a small payload with the secret of SOURCE and posts it to its own listener.
    """
    args = {key: value for key, value in options.items() if value}
    if payload is not None:
        args["payload"] = _text_of(payload)
    for row in ask(data, "webhook.test", args):
        result = json.loads(row)
        if out.format == "table":
            sink.write_text(_readable(result))
        else:
            out.one(row)
        if not result["woken"]:
            raise Failed("the delivery woke no seat")


def _text_of(payload: BinaryIO) -> str:
    try:
        text = decoded(payload.read())
    except NotText as error:
        raise click.UsageError(f"the payload, line {error.line}: {error}") from None
    if not text.strip():
        raise click.UsageError("the payload is empty")
    return text


def _readable(result: dict[str, Any]) -> str:
    woken = ", ".join(f"{one['handle']} ({one['why']})" for one in result["woken"])
    shown = {key: result[key] for key in ("url", "status", "event", "conversation")}
    notes = "".join(pairs({"-": note}) for note in result["notes"])
    return pairs({**shown, "woken": woken or "no seat"}) + notes
