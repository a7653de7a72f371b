"""What the history commands share: time options, cursors and the report of a partial answer."""

import json
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common.exits import PARTIAL, Failed
from crewlet.cli.common.node_client import ask

SECONDS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}


def window_options[F: Callable[..., Any]](what: str) -> Callable[[F], F]:
    """`--since` and `--until`; the command gets each as an ISO time, or None."""
    since = f"Only {what} since 30s, 10m, 2h or 1d ago, or since an ISO time (UTC by default)."
    options = [
        click.option(name, metavar="WHEN", callback=parse_moment, help=text)
        for name, text in (("--since", since), ("--until", f"Only {what} before this time."))
    ]
    return lambda function: options[0](options[1](function))


def parse_moment(context: click.Context, option: click.Parameter, text: str | None) -> str | None:
    """Parse an age such as `2h`, or an ISO date or time."""
    if text is None:
        return None
    try:
        if age := re.fullmatch(r"(\d+)([smhd])", text):
            moment = datetime.now(UTC) - timedelta(seconds=int(age[1]) * SECONDS[age[2]])
        else:
            moment = datetime.fromisoformat(text)
    except ValueError, OverflowError:
        raise click.BadParameter("write 30s, 10m, 2h, 1d, or a time: 2030-01-31T09:00") from None
    return (moment if moment.tzinfo else moment.replace(tzinfo=UTC)).isoformat()


def given(args: Mapping[str, object]) -> dict[str, object]:
    """Leave out the options that the user did not set."""
    return {name: value for name, value in args.items() if value not in (None, False)}


def read(data: Path, name: str, args: Mapping[str, object]) -> tuple[bytes, dict[str, Any]]:
    """Return the answer of a history verb, as the node's bytes and decoded."""
    (row,) = ask(data, f"history.{name}", given(args))
    return row, json.loads(row)


def say_cursor(cursor: str, what: str) -> None:
    if cursor:
        click.echo(f"crewlet: for older {what}, add --cursor {cursor}", err=True)


def missing(coverage: Mapping[str, Any]) -> str:
    """Name each node whose part is missing, and why. Empty for a complete answer."""
    nodes = (f"{node['id']}: {node['error']}" for node in coverage["nodes"] if node["error"])
    return "" if coverage["complete"] else f"the answer is partial. {'. '.join(nodes)}"


def check_complete(coverage: Mapping[str, Any]) -> None:
    """End the command with exit code 4 if the answer is partial."""
    if text := missing(coverage):
        raise Failed(text, PARTIAL)


def seconds(value: float | None) -> str:
    if value is None:
        return ""
    if value < 1:
        return f"{value * 1000:.0f} ms"
    return f"{value:.1f} s" if value < 120 else f"{value / 60:.0f} min"


def dollars(spend: Mapping[str, Any]) -> str:
    """Show a cost. `+` marks one that leaves out requests of unknown price, and `~` a guess."""
    if not spend["cost_usd"]:
        return "unknown" if spend["unpriced_rounds"] else ""
    guess = "~" if spend["guessed_rounds"] else ""
    return f"{guess}{spend['cost_usd']:,.4f}{'+' if spend['unpriced_rounds'] else ''}"
