"""Verbs for the keys and tokens in `.env`. No verb returns a value."""

import asyncio
import secrets
from collections.abc import Mapping
from typing import Final, Literal

from msgspec import Struct, structs

from actors.admin import Caller, Refused
from crewlet.agents.secrets import default_keys
from crewlet.common.redaction import is_secret_name
from crewlet.company import Company, Seat, env_file
from crewlet.company.environment import referenced
from crewlet.company.load import parse_stored
from crewlet.company.secret import secrets_in
from crewlet.framework.operation import ACT, Done, Nothing, Rows, Verbs
from crewlet.node.parts import NodeParts


class SecretRow(Struct, frozen=True):
    """A variable that the company uses only as a key or a token, and the agents that need it."""

    name: str
    source: Literal["environment", ".env", "unset"]
    seats: tuple[str, ...]


class SetSecret(Struct, frozen=True, forbid_unknown_fields=True):
    name: str
    value: str


VERBS: Final = Verbs[NodeParts]()


@VERBS.add(
    "secret.ls",
    Nothing,
    people_only=True,
    route="GET /secrets",
    about="The names of the keys and tokens that this node uses",
    row=SecretRow,
)
async def ls(node: NodeParts, args: Nothing, caller: Caller) -> Rows:
    inherited = env_file.inherited()
    values = node.current.variables()
    for name, seats in (await asyncio.to_thread(_keys_of, node.company, values)).items():
        stored: Literal[".env", "unset"] = ".env" if values.get(name) else "unset"
        yield SecretRow(name, "environment" if name in inherited else stored, seats)


@VERBS.add(
    "secret.set",
    SetSecret,
    target=lambda args: args.name if args.name.isidentifier() else "?",
    people_only=True,
    role="admin",
    route=ACT,
    about="Store a key or a token in this node's .env, and use it at once",
    row=Done,
    counts_as="harmless",
)
async def set_(node: NodeParts, args: SetSecret, caller: Caller) -> Rows:
    folder = node.current.folder
    company = node.company
    name = args.name
    value = args.value.strip()
    env_file.check(name, value)
    if name in env_file.inherited():
        why = f"{name} is set in the environment of node {node.node_id}, which .env cannot replace"
        raise Refused("conflict", f"{why}; start the node without that variable")
    if not company.source_text:
        raise Refused("conflict", "this company was built in Python, so it reads no .env")
    values = env_file.variables(folder)
    # A remote caller may set only variables that are used as secrets. Any other may be part of a
    # command or a URL, which a browser must not choose.
    is_remote = caller.transport or caller.role
    if is_remote:
        keys = await asyncio.to_thread(_keys_of, company, values)
        if name not in keys:
            raise Refused("not_found", f"the company has no key {name}; see `GET /secrets`")
    # This raises if the company file would be invalid with the new value.
    await asyncio.to_thread(parse_stored, company.source_text, env=values | {name: value})
    path = await asyncio.to_thread(env_file.write, folder, name, value)
    await node.reconcile.reload()
    note = f"stored in {path.absolute()}; held seats try again"
    yield Done(target=name, node=node.node_id, changed=values.get(name) != value, note=note)


def _keys_of(company: Company, values: Mapping[str, str]) -> dict[str, tuple[str, ...]]:
    """Return the variables that are used only as secrets, with the seats that need each.

    To find out, it parses the file with a random marker as the value of each variable. A secret's
    `repr` hides its value, so a marker that shows in the company's `repr` is used as something
    else.
    """
    users: dict[str, list[str]] = {}
    for seat in company.agents():
        for name in default_keys(company, seat, values):
            users.setdefault(name, []).append(seat.handle)
    if not company.source_text:
        return {}
    names = filter(is_secret_name, values.keys() & referenced(company.source_text))
    # A key in PEM form gets no marker, because the parser would refuse it as an invalid key.
    markers = {name: secrets.token_hex(16) for name in names if "-----" not in values[name]}
    marked = parse_stored(company.source_text, env={**values, **markers})
    hidden = " ".join(marked.secrets())
    shown = repr(structs.replace(marked, source_text=""))
    needs = {seat.handle: " ".join(_secrets_of_seat(marked, seat)) for seat in marked.agents()}
    for name, marker in markers.items():
        if marker in shown:
            users.pop(name, None)
        elif marker in hidden:
            users.setdefault(name, []).extend(one for one in needs if marker in needs[one])
    return {name: tuple(dict.fromkeys(users[name])) for name in sorted(users)}


def _secrets_of_seat(company: Company, seat: Seat) -> list[str]:
    handler = company.handler_of(seat)
    names = handler.agent.models if handler is not None and handler.agent else ()
    models = [company.models[name] for name in names]
    return secrets_in(handler, models, seat.tools, company.workspaces.get(seat.handle))
