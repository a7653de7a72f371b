"""`crewlet schema`: prints the JSON schemas of files, turns and events."""

from collections.abc import Callable, Mapping
from typing import Any, Final

import click
import msgspec

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.options import output_option
from crewlet.cli.common.output import Output, encode

EPILOG = """\b
Examples:
  crewlet schema > company.schema.json      # for your editor: completion and checks in YAML
  crewlet schema turn                       # what a command handler reads on its stdin
"""

Schema = dict[str, Any]


def _company() -> Schema:
    from crewlet.company import company_schema

    return dict(company_schema())


def _node() -> Schema:
    from crewlet.company import node_schema

    return dict(node_schema())


def _turn() -> Schema:
    from crewlet.turns.contract.turn import Turn

    return msgspec.json.schema(Turn)


def _event() -> Schema:
    """The envelope in its wire format, where trace and body fields are top-level keys."""
    from crewlet.events.envelope import SAMPLED, Event

    schema = msgspec.json.schema(Event)
    envelope: Schema = schema["$defs"].pop("Event")
    trace: Schema = schema["$defs"].pop("Trace")
    properties: Schema = envelope["properties"]
    del properties["body"], properties["trace"]
    properties.update(trace["properties"])
    properties[SAMPLED] = properties.pop("sampled")
    envelope["required"] = [name for name in envelope["required"] if name != "trace"]
    envelope["additionalProperties"] = True
    envelope["description"] = "An event's envelope. Each event type adds its own top-level keys."
    return envelope


_SCHEMAS: Final[Mapping[str, Callable[[], Schema]]] = {
    "company": _company,
    "node": _node,
    "turn": _turn,
    "event": _event,
}


@click.command(epilog=EPILOG)
@click.argument("what", type=click.Choice(tuple(_SCHEMAS)), default="company")
@output_option
def schema(what: str, out: Output) -> None:
    """Print the JSON schema of a file, turn or event.

    Later versions only add keys, so readers should ignore unknown ones.
    """
    document = encode(_SCHEMAS[what]())
    if out.format == "table":
        sink.write(msgspec.json.format(document, indent=2) + b"\n")
    else:
        out.one(document)
