"""A toy domain for tests of the state log: named integer registers.

A name such as `a` or `shelf/a` is also the register's scope.
"""

from dataclasses import replace
from typing import Final, cast

import msgspec
from msgspec import Struct

from crewlet.storage.statelog.domain import (
    Applied,
    Command,
    Domain,
    Draft,
    Question,
    Rejected,
    StoredRecord,
    Tables,
    Unchanged,
    Wake,
    WriteContext,
)

NAME: Final = "registers"
LIMIT: Final = 10**9
"""`apply` rejects a record that would take a register beyond this value."""

_OPTIONAL_INT: Final = cast("type[int | None]", int | None)


class Key(Struct, frozen=True):
    key: str


class Amount(Struct, frozen=True):
    """`wake` names a seat to wake. `padding` only makes the record larger."""

    key: str
    value: int = 1
    wake: str = ""
    padding: str = ""


class Swap(Struct, frozen=True):
    key: str
    old: int | None
    new: int


class Under(Struct, frozen=True):
    """The registers below a path, or all."""

    path: str = ""


class Change(Struct, frozen=True, omit_defaults=True):
    """The body of a record: the new value is the old one times `factor`, plus `plus`."""

    key: str
    factor: int
    plus: int
    wake: str = ""
    padding: str = ""


def _value(tables: Tables, key: str) -> int | None:
    row = tables.one("SELECT value FROM register WHERE key = ?", (key,))
    return None if row is None else int(row[0])


def _scope(tables: Tables, args: Key | Amount | Swap) -> tuple[str, ...]:
    return (args.key,)


def _draft(change: Change, *, based: bool, v: int = 1) -> Draft:
    """Return the record of a change, in the record version `v`.

    If it is `based`, the command decides again when another write to the register came first.
    """
    scope = (change.key,)
    rests_on = scope if based else ()
    return Draft(kind="register", id=change.key, scope=scope, body=change, rests_on=rests_on, v=v)


def _set(tables: Tables, args: Amount, context: WriteContext) -> Draft | Unchanged:
    if _value(tables, args.key) == args.value:
        return Unchanged({"value": args.value})
    return _draft(Change(args.key, 0, args.value, args.wake, args.padding), based=True)


def _add(tables: Tables, args: Amount, context: WriteContext) -> Draft:
    total = (_value(tables, args.key) or 0) + args.value
    return _draft(Change(args.key, 0, total, args.wake, args.padding), based=True)


def _bump(tables: Tables, args: Amount, context: WriteContext) -> Draft:
    return _draft(Change(args.key, 1, args.value, args.wake, args.padding), based=False)


def _multiply(tables: Tables, args: Amount, context: WriteContext) -> Draft:
    return _draft(Change(args.key, args.value, 0, args.wake, args.padding), based=True, v=2)


def _swap(tables: Tables, args: Swap, context: WriteContext) -> Draft:
    if (value := _value(tables, args.key)) != args.old:
        raise Rejected("differs", f"{args.key} is {value}, not {args.old}", value=value)
    return _draft(Change(args.key, 0, args.new), based=True)


def _purge(tables: Tables, args: Key, context: WriteContext) -> Draft:
    return Draft(kind="purge", id=args.key, scope=(args.key,), body=args, rests_on=(args.key,))


def _apply(tables: Tables, stored: StoredRecord) -> Applied:
    if stored.record.kind == "purge":
        key = msgspec.json.decode(stored.record.body, type=Key).key
        tables.execute("DELETE FROM register WHERE key = ?", (key,))
        return Applied({}, deletes=(("register", key),))
    change = msgspec.json.decode(stored.record.body, type=Change)
    value = (_value(tables, change.key) or 0) * change.factor + change.plus
    if abs(value) > LIMIT:
        raise Rejected("overflow", f"{change.key} would be {value}", limit=LIMIT)
    tables.execute("INSERT OR REPLACE INTO register VALUES (?, ?)", (change.key, value))
    if not change.wake:
        return Applied({"value": value})
    wake = Wake(
        conversation=f"{NAME}:{change.key}",
        event_type="changed",
        subject=change.key,
        text=f"{change.key} is {value}",
        to={change.wake: "followed"},
    )
    return Applied({"value": value}, (wake,))


def _get(tables: Tables, args: Key) -> int | None:
    return _value(tables, args.key)


def _list(tables: Tables, args: Under) -> dict[str, int]:
    rows = tables.all("SELECT key, value FROM register ORDER BY key")
    prefix = f"{args.path}/" if args.path else ""
    return {key: value for key, value in rows if key.startswith(prefix)}


SET: Final = Command(NAME, "set", Amount, _scope, _set)
ADD: Final = Command(NAME, "add", Amount, _scope, _add)
"""Reads the register and writes the sum, so it decides again after a concurrent write."""
BUMP: Final = Command(NAME, "bump", Amount, _scope, _bump)
"""Adds when it is applied, and has no bases. Use it on registers that no other command writes."""
MULTIPLY: Final = Command(NAME, "multiply", Amount, _scope, _multiply)
"""Writes a record of version 2."""
SWAP: Final = Command(NAME, "swap", Swap, _scope, _swap)
PURGE: Final = Command(NAME, "purge", Key, _scope, _purge)

GET: Final = Question(NAME, "get", Key, _OPTIONAL_INT, _scope, _get, point=True, light=True)
LIST: Final = Question(
    NAME, "list", Under, dict[str, int], lambda t, a: (a.path,) if a.path else (), _list
)

REGISTERS: Final = Domain(
    name=NAME,
    stream="CREWLET_REGISTERS_LOG",
    version=2,
    max_record_bytes=64 * 1024,
    schema=("CREATE TABLE register (key TEXT PRIMARY KEY, value INTEGER NOT NULL) WITHOUT ROWID",),
    apply=_apply,
    commands=(SET, ADD, BUMP, MULTIPLY, SWAP, PURGE),
    questions=(GET, LIST),
)

OLD_REGISTERS: Final = replace(REGISTERS, version=1, commands=(SET, ADD, BUMP, SWAP, PURGE))
"""The domain in a build that cannot read the records of MULTIPLY."""
