"""`crewlet secret`: the keys and tokens in `.env`."""

import sys
from pathlib import Path

import click

from crewlet.cli.common.exits import FAILED, USAGE, Failed
from crewlet.cli.common.node_client import NoNode, ask
from crewlet.cli.common.options import DEFAULT_DATA, ON, examples, remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.remote_command import DONE, RemoteCommand, group
from crewlet.cli.common.table import columns_of


@click.command(
    "set", epilog=examples("secret set ANTHROPIC_API_KEY", "secret set GIT_TOKEN < token.txt")
)
@click.argument("name")
@remote_options
def set_(name: str, data: Path, out: Output) -> None:
    """Store a key or a token in .env; a running node uses it at once.

    The value is asked for, or read from standard input, so that it stays out of the shell's
    history. Without a node, the file is that of the current folder. Each node has its own.
    """
    from crewlet.company import env_file
    from crewlet.errors import ConfigError

    try:
        env_file.check(name, "value")  # refuse a bad name before asking for the value
        env_file.check(name, value := _value(name, env_file.MAX_VALUE_BYTES))
    except ConfigError as error:
        raise Failed(str(error), USAGE) from None
    try:
        out.rows(list(ask(data, "secret.set", {"name": name, "value": value})), DONE)
        return
    except NoNode:
        if data != DEFAULT_DATA or click.get_current_context().meta.get(ON):
            raise  # the current folder may not be that node's
    changed = env_file.read(Path()).get(name) != value
    try:
        note = f"stored in {env_file.write(Path(), name, value).absolute()}"
    except ConfigError as error:
        raise Failed(str(error), FAILED) from None
    if env_file.inherited().get(name, value) != value:
        note += f"; this shell has another value, which wins until you run `unset {name}`"
    out.rows([encode({"target": name, "node": "", "changed": changed, "note": note})], DONE)


def _value(name: str, most: int) -> str:
    if sys.stdin.isatty():
        return str(click.prompt(f"{name} (not shown)", hide_input=True, err=True)).strip()
    return sys.stdin.buffer.read(most + 3).decode("utf-8-sig", "surrogateescape").strip()


_LS = RemoteCommand(
    words="secret ls",
    about="List the keys that the company uses, and where each comes from.",
    columns=columns_of("name source seats"),
    examples="secret ls",
)

secret = group("secret", "Keys and tokens in .env.", (_LS, set_))
