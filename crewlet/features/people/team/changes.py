"""Applies a change from a dashboard form to the text of a company file. No I/O.

The text is parsed, the data is changed, and `rewrite.py` edits the text to match. `rules.py` then
decides whether the result is allowed.

The functions here change a `Level` in place: the mapping of the company, of a unit or of a role.
Its `outer` has the levels around it, from the company inwards.
"""

import copy
import os
from collections.abc import Callable, Iterator
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct

from actors.admin import Refused
from crewlet.common.redaction import HIDDEN, redacted
from crewlet.company.problems import nearest, shown
from crewlet.features.people.team.levels import NESTED, UNITS, Level, Variables, levels_of, roles_of
from crewlet.features.people.team.rewrite import rewritten
from crewlet.features.people.team.rules import EDITABLE, has_references, values_of
from crewlet.features.people.team.spans import Data, data_of

type Scalar = str | int | float
type Value = Scalar | Annotated[list[Scalar | dict[str, Scalar]], Meta(max_length=500)] | None

IN_THE_FILE: Final = "change it in the company file, then run `crewlet apply`"


class Change(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """One change of the role `seat`, or else of the unit with the path `unit`, or of the company.

    `hire` and `add_unit` add to `unit`. An `edit` with both `seat` and `unit` moves the role there.
    `set` has values by dotted key, such as `budget.day`; null or an empty value removes the key.
    A `hire` with `workspace_of` gets a copy of the `workspace` of that seat's role."""

    op: Literal["edit", "hire", "add_unit", "remove"] = "edit"
    seat: str = ""
    unit: tuple[str, ...] | None = None
    set: Annotated[dict[str, Value], Meta(max_length=200)] = {}
    workspace_of: str = ""


def changed(text: str, change: Change, env: Variables = os.environ) -> str:
    """Return the text with the change made. Raises Refused and NotRewritten."""
    if change.workspace_of and change.op != "hire":
        raise Refused("bad_args", "only `hire` takes `workspace_of`", exit=2)
    for step in _steps(change):
        data = data_of(text)
        step(data, change, env)
        text = rewritten(text, data)
    return text


def _steps(change: Change) -> Iterator[Callable[[dict[str, Data], Change, Variables], None]]:
    """Yield the steps of a change. The text is rewritten after each.

    A move is a step of its own. The role is then unchanged, so its lines are recognised and moved
    with their comments.
    """
    if change.op == "edit" and change.seat and change.unit is not None:
        yield _move
    yield {"edit": _edit, "remove": _remove}.get(change.op, _add)


def _find(data: dict[str, Data], env: Variables, seat: str, unit: tuple[str, ...] | None) -> Level:
    """Return the role of `seat`, or else the unit at this path, or else the company."""
    if seat:
        if (role := (roles := roles_of(data, env)).get(seat)) is None:
            raise Refused("unknown_seat", f"there is no seat {shown(seat)}{nearest(seat, roles)}")
        return role
    for level in levels_of(data, env):
        if level.kind != "role" and level.path == (unit or ()):
            return level
    raise Refused("unknown_unit", f"there is no unit {shown('/'.join(unit or ()))}")


def _edit(data: dict[str, Data], change: Change, env: Variables) -> None:
    level = _find(data, env, change.seat, change.unit)
    if level.kind == "role" and {"handle", "kind"} & change.set.keys():
        why = "a seat keeps its handle and its kind, because its messages and notes belong to them"
        raise Refused("locked", f"{why}; hire a new seat instead", exit=3)
    old_handle = level.handle
    old_name = level.name
    _set_all(level, change)
    # The role was renamed. A handle that derived from the old name must be written out, so that it
    # stays. A `lead` or `manages` that used the old name now uses the handle.
    if level.kind == "role" and level.data.get("name") and level.name != old_name:
        if level.handle != old_handle:
            _put(level.data, "handle", old_handle, after="name")
        if old_name not in roles_of(data, env):
            _repoint(data, env, {old_name}, old_handle)


def _add(data: dict[str, Data], change: Change, env: Variables) -> None:
    """Add a new role or unit to the unit `change.unit`."""
    if change.seat or not change.set.get("name"):
        raise Refused("bad_args", f"{change.op} needs `name` in `set`, and takes no `seat`", exit=2)
    outer = _find(data, env, "", change.unit)
    new = Level(
        "role" if change.op == "hire" else "unit", {"name": ""}, (*outer.outer, outer), env=env
    )
    _set_all(new, change)
    if change.workspace_of:
        colleague = _find(data, env, change.workspace_of, None)
        _put(new.data, "workspace", copy.deepcopy(colleague.data.get("workspace")))
    key = "roles" if new.kind == "role" else next((k for k in UNITS if k in outer.data), UNITS[0])
    outer.data[key] = [*(outer.data.get(key) or ()), new.data]


def _move(data: dict[str, Data], change: Change, env: Variables) -> None:
    role = _find(data, env, change.seat, None)
    unit = _find(data, env, "", change.unit)
    if role.outer[-1].data is not unit.data:
        _take_out(role)
        unit.data["roles"] = [*(unit.data.get("roles") or ()), role.data]


def _remove(data: dict[str, Data], change: Change, env: Variables) -> None:
    level = _find(data, env, change.seat, change.unit)
    if level.kind == "company" or any(level.data.get(key) for key in NESTED):
        raise Refused("not_empty", "only a seat or an empty unit can be removed", exit=3)
    _take_out(level)
    if level.kind == "role":
        _repoint(data, env, {level.handle, level.name} - roles_of(data, env).keys(), "")


def _take_out(level: Level) -> None:
    """Remove a role or unit from the list that contains it."""
    outer = level.outer[-1].data
    _put(outer, level.key, [one for one in outer[level.key] if one is not level.data])


def _repoint(data: dict[str, Data], env: Variables, names: set[str], handle: str) -> None:
    """Replace these names by `handle` in each `lead` and `manages`. With '', remove them."""
    for level in levels_of(data, env):
        if level.data.get("lead") in names:
            _put(level.data, "lead", handle)
        if names.intersection(manages := level.data.get("manages") or ()):
            pointed = (handle if one in names else one for one in manages)
            _put(level.data, "manages", [one for one in pointed if one])


def _set_all(level: Level, change: Change) -> None:
    for key, value in change.set.items():
        text = _as_text(value)
        _check(level, key, text, hires=change.op == "hire")
        inherits = level.kind == "role" and not level.data.get("handler")
        inherited = (level.outer[0].data.get("handler") if inherits else None) or {}
        if key.startswith("handler.") and "agent" in inherited:
            # A role's handler replaces the company's as a whole, so it starts as a copy of that.
            _put(level.data, "handler", copy.deepcopy(inherited))
        _set(level.data, key.split("."), text)


def _check(level: Level, key: str, value: Data, *, hires: bool) -> None:
    """Refuse a key or value that the dashboard may not set.

    rules.py would refuse most of these too, but only after parsing. That expands `${NAME}`
    references, whose values could then appear in an error message.
    """
    # A form may switch a role's tool server off with `tools.NAME: none`, and on again.
    is_switch = level.kind == "role" and key.startswith("tools.") and key.count(".") == 1
    if is_switch and value not in ("none", None):
        raise Refused("locked", f"{shown(key)} takes `none` or null; else {IN_THE_FILE}", exit=3)
    if not (key in EDITABLE[level.kind] or is_switch or (hires and key == "kind")):
        hint = nearest(key, EDITABLE[level.kind])
        why = f"{shown(key)} of a {level.kind} cannot be set here; {IN_THE_FILE}{hint}"
        raise Refused("locked", why, exit=3)
    if has_references(value):
        why = f"`{key}` has a ${{NAME}} reference; write $$ for a dollar sign, or {IN_THE_FILE}"
        raise Refused("locked", why, exit=3, details={"field": key})
    # The form showed a secret as HIDDEN. Saving that text would overwrite the secret.
    if HIDDEN in str(value) and redacted(old := str(values_of(level).get(key))) != old:
        raise Refused(
            "masked", f"`{key}` holds a secret that is shown as {HIDDEN}; {IN_THE_FILE}", exit=3
        )
    if key in ("name", "handle", "lead", "kind") and not isinstance(value, str | None):
        raise Refused("bad_args", f"`{key}` is a text", exit=2)
    if key == "manages" and not all(isinstance(one, str) for one in value or ()):
        raise Refused("bad_args", "`manages` is a list of handles", exit=2)


def _as_text(value: object) -> Data:
    """Return a form's value as trimmed text, or lists and mappings of it, without empty parts."""
    if isinstance(value, dict):
        return {key: text for key, one in value.items() if (text := _as_text(one))}
    if isinstance(value, list):
        return [text for one in value if (text := _as_text(one))]
    return None if value is None else str(value).replace("\r\n", "\n").strip() or None


def _set(table: dict[str, Data], path: list[str], value: Data) -> None:
    """Set the value at a path of keys. A mapping that becomes empty is removed."""
    if len(path) > 1:
        inner = dict(table.get(path[0]) or {})
        _set(inner, path[1:], value)
        value = inner
    if value or table.get(path[0]):
        _put(table, path[0], value)


def _put(table: dict[str, Data], key: str, value: Data, *, after: str = "") -> None:
    """Set a key, or remove it if `value` is empty.

    A new key goes behind the key `after`, or else before the lists of roles and units.
    """
    if not value:
        table.pop(key, None)
    elif key in table:
        table[key] = value
    else:
        keys = list(table)
        nested = next((at for at, one in enumerate(keys) if one in NESTED and at), len(keys))
        at = keys.index(after) + 1 if after else nested
        table.update({key: value, **{one: table.pop(one) for one in keys[at:]}})
