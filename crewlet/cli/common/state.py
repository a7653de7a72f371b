"""The options and the request that `crewlet work`, `page` and the like share.

These commands read or write a state log, so they take a level of freshness or an operation id.
"""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import wraps
from pathlib import Path
from random import SystemRandom
from typing import Any, Final

import click

from crewlet.cli.common.exits import FAILED, Failed
from crewlet.cli.common.node_client import NoReply, ask
from crewlet.cli.common.options import remote_options
from crewlet.cli.common.terminal import visible
from crewlet.common.wording import counted

type Json = dict[str, Any]
type Callback = Callable[..., Any]

_READ_OPTIONS: Final = {
    "read_level": click.option(
        "--read-level",
        type=click.Choice(("linearizable", "session", "stale", "consistent_prefix")),
        metavar="LEVEL",
        help="linearizable (the default), session, stale or consistent_prefix.",
    ),
    "min_position": click.option(
        "--min-position", metavar="POSITION", help="Include the write that returned POSITION."
    ),
    "max_lag_seconds": click.option(
        "--max-lag-seconds",
        type=float,
        metavar="S",
        help="Read at stale, at most S seconds behind.",
    ),
    "max_lag_seq": click.option(
        "--max-lag-seq", type=int, metavar="N", help="Read at stale, at most N records behind."
    ),
}
_WRITE_OPTIONS: Final = {
    "op_id": click.option(
        "--op-id", metavar="ID", help="Repeat the write whose unknown outcome named this id."
    ),
}


@dataclass(frozen=True)
class StateCall:
    """Sends verbs of a domain to the node. `options` are the command's shared options."""

    data: Path
    writes: bool
    options: Mapping[str, object]

    def __call__(self, verb: str, args: Mapping[str, object] | None = None) -> Json:
        """Send the command's own verb. Raises Failed, also if a write's outcome is unknown."""
        args = {**(args or {}), **self.options}
        reply = self._write(verb, args) if self.writes else self.read(verb, args)
        for note in _write_notes(reply) if self.writes else _read_notes(reply):
            click.echo(f"crewlet: {visible(note)}", err=True)
        return reply

    def read(self, verb: str, args: Mapping[str, object] | None = None) -> Json:
        """Read at linearizable, for a command that needs the state before it writes."""
        return self._send("state.read", verb, args or {})

    def _write(self, verb: str, args: Mapping[str, object]) -> Json:
        """Send a write. If its outcome is unknown, raise Failed with the `--op-id` that repeats it.

        The id is made here, so that it is known even if the node never answers.
        """
        from crewlet.storage.statelog.operation_id import new_op_id

        op_id = args.get("op_id") or new_op_id(datetime.now(UTC), SystemRandom())
        try:
            reply = self._send("state.write", verb, {**args, "op_id": op_id})
            if reply["outcome"] != "unknown":
                return reply
            cause = "the broker did not confirm the write"
        except NoReply as error:
            cause = str(error)
        raise Failed(
            f"{cause}\nthe write may have taken effect; to find out, run the same command with "
            f"--op-id {op_id}",
            FAILED,
        )

    def _send(self, kind: str, verb: str, args: Mapping[str, object]) -> Json:
        (row,) = ask(self.data, kind, {"verb": verb, "args": args})
        reply: Json = json.loads(row)
        return reply


def read_options(function: Callback) -> Callback:
    """Add `--data`, `--on`, `-o`, the level and its bounds. The command gets `call` and `out`."""
    return _with_call(function, _READ_OPTIONS, writes=False)


def write_options(function: Callback) -> Callback:
    """Add `--data`, `--on`, `-o` and `--op-id`. The command gets `call` and `out`."""
    return _with_call(function, _WRITE_OPTIONS, writes=True)


def _with_call(function: Callback, options: Mapping[str, Callback], *, writes: bool) -> Callback:
    @wraps(function)
    def callback(data: Path, **args: Any) -> Any:
        stated = {name: value for name in options if (value := args.pop(name)) is not None}
        return function(call=StateCall(data, writes, stated), **args)

    decorated: Callback = remote_options(callback)
    for option in reversed(list(options.values())):
        decorated = option(decorated)
    return decorated


def _write_notes(reply: Json) -> list[str]:
    if reply["outcome"] != "pending":
        return []
    return [
        f"the write is stored at {reply['position']}, but the node has not applied it yet; "
        f"for its result, run the same command with --op-id {reply['op_id']}"
    ]


def _read_notes(reply: Json) -> list[str]:
    """Return warnings for a read that may be out of date or incomplete."""
    notes = []
    level = reply["level"]
    lag = reply["lag"]
    if level == "stale" and lag is None:
        notes.append(f"read at {level}; {reply['node']} could not measure its lag")
    elif level != "linearizable" and lag and lag["records"]:
        behind = counted(lag["records"], "record")
        notes.append(f"read at {level}; {reply['node']} is {behind} behind")
    if "overruled" in reply:
        notes.append(f"read at {level}, because a search cannot be {reply['overruled']}")
    if not reply["complete"]:
        records = counted(reply["incomplete"]["records"], "record")
        notes.append(
            f"the answer may be incomplete: {reply['node']} cannot apply {records} in its scope; "
            "use another node, or upgrade this one"
        )
    return notes
