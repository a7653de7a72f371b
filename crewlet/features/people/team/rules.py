"""Decides what a person may change in the company file from the dashboard. No I/O.

At each level of the organisation (company, unit, role), only the keys in EDITABLE may change, and
no value with a `${NAME}` reference. For example, a role's `goal` may change, but its `workspace`
may not.

The rules compare the company before and after, so they hold however the new text came about.
"""

import json
import os
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from msgspec import structs

from crewlet.company import Company, Seat
from crewlet.company.environment import has_reference
from crewlet.company.sections.handler import KINDS, HandlerSpec
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.people.team.levels import NESTED, Level, Variables, levels_of, roles_of
from crewlet.features.people.team.spans import Data, data_of
from crewlet.framework.domains.seats import is_agent_or_program

_BUDGET: Final = ("budget.day", "budget.week", "budget.month")
_HANDLER: Final = (
    *(f"handler.agent.{key}" for key in ("models", "system", "rounds", "max_tokens")),
    "handler.agent.max_cost_usd",
    "handler.openai.system",
    "handler.system",
    "handler.max_cost_usd",
    "handler.timeout_s",
)
EDITABLE: Final = {
    "company": ("mission", "vision", "policies", "scheduling.timezone", *_BUDGET, *_HANDLER),
    "unit": ("name", "type", "purpose", "lead", "goals", "schedules", *_BUDGET),
    "role": (
        *("name", "handle", "goal", "backstory", "responsibilities", "manages", "schedules"),
        *_BUDGET,
        *_HANDLER,
    ),
}
"""The keys of each level, with dots. A role may also switch an inherited tool server off."""

SCHEDULE_KEYS: Final = frozenset(
    {"name", "cron", "text", "zone", "timezone", "target", "timeout_s", "jitter_s"}
)

_NOT_INHERITED: Final = ("project", "space")


def values_of(level: Level) -> dict[str, Data]:
    """Return the level's own values by dotted key, such as `budget.day`.

    A mapping is split into its keys only if some of them are editable. Any other is one value.
    """

    def flatten(key: str, value: Data) -> Iterator[tuple[str, Data]]:
        has_editable = any(one.startswith(f"{key}.") for one in EDITABLE[level.kind])
        if (has_editable or key == "tools") and isinstance(value, dict | None):
            for name, one in (value or {}).items():
                yield from flatten(f"{key}.{name}", one)
        else:
            yield key, value

    own = (flatten(key, one) for key, one in level.data.items() if key not in NESTED)
    return dict(chain.from_iterable(own))


def is_editable(kind: str, key: str, value: Data) -> bool:
    """Whether the dashboard may set this key of a level of this `kind`, to or from `value`."""
    if kind == "role" and key.startswith("tools."):
        return bool(value == "none")
    if key == "schedules" and not all(one.keys() <= SCHEDULE_KEYS for one in value or ()):
        return False
    return key in EDITABLE[kind] and not has_references(value)


def has_references(value: Data) -> bool:
    if isinstance(value, dict | list):
        return any(map(has_references, value.values() if isinstance(value, dict) else value))
    return value is not None and has_reference(value)


def violations(old: Company, new: Company, env: Variables = os.environ) -> list[str]:
    """Return each way in which `new` differs from `old` by more than a browser may change."""
    before = data_of(old.source_text)
    after = data_of(new.source_text)
    old_roles = roles_of(before, env)
    new_roles = roles_of(after, env)
    old_matches = old_roles.keys() == {s.handle for s in old.seats}
    if not old_matches or new_roles.keys() != {s.handle for s in new.seats}:
        return ["the roles of the file could not be matched to the seats"]
    found = list(
        _changed_locked_keys(
            "the company", _locked_values(Level("company", before)), Level("company", after)
        )
    )
    found += _new_unit_settings(before, after, env)
    sandboxes = {_sandbox(old, seat) for seat in old.agents()}
    for seat in new.seats:
        if (earlier := old.seat(seat.handle)) is None:
            # A new role may state only two locked keys: its `kind`, and a colleague's `workspace`.
            kind = {"kind": seat.kind} if "kind" in new_roles[seat.handle].data else {}
            shared = _shared_workspace(new, new_roles[seat.handle], old_roles.values())
            found += _changed_locked_keys(seat.handle, kind | shared, new_roles[seat.handle])
            found += _less_confined(new, seat, sandboxes)
        else:
            found += _changed_locked_keys(
                seat.handle, _locked_values(old_roles[seat.handle]), new_roles[seat.handle]
            )
            found += _changed_inheritance(old_roles[seat.handle], new_roles[seat.handle])
            found += _forbidden_effects(old, earlier, new, seat)
    return found


def names_repo(role: Level) -> bool:
    workspace = role.data.get("workspace")
    return isinstance(workspace, dict) and workspace.get("repo") not in (None, "none")


def _shared_workspace(company: Company, hired: Level, roles: Iterable[Level]) -> dict[str, Data]:
    """Return `{"workspace": ...}` if the new role `hired` may state that workspace, else `{}`.

    It may if it is a model, and an existing model has exactly the same workspace. That gives a
    dashboard user no new access, because they can already instruct that colleague.
    """
    stated = hired.data.get("workspace")
    is_shared = is_agent_or_program(company, hired.handle) and any(
        is_agent_or_program(company, role.handle)
        and role.data.get("workspace") == stated
        and company.workspaces.get(role.handle) == company.workspaces.get(hired.handle)
        for role in filter(names_repo, roles)
    )
    return {"workspace": stated} if is_shared else {}


def _locked_values(level: Level) -> dict[str, Data]:
    """Return the level's values that the dashboard may not change, by dotted key."""
    values = values_of(level).items()
    return {key: one for key, one in values if not is_editable(level.kind, key, one)}


def _changed_locked_keys(who: str, before: dict[str, Data], level: Level) -> Iterator[str]:
    """Describe each locked key of `level` that differs from the locked values `before`."""
    after = _locked_values(level)
    for key in sorted(before.keys() | after.keys()):
        if before.get(key, ...) != after.get(key, ...):
            refers = has_references([before.get(key), after.get(key)])
            yield f"`{key}` of {who}{', which has a ${NAME} reference' * refers}"


def _settings(units: tuple[Level, ...], *, without: tuple[str, ...] = ()) -> str:
    """Return the locked values of nested units as one text, for comparisons.

    The keys in `without`, and units with no other locked key, are left out.
    """
    locked = (_locked_values(one) for one in units if one.kind == "unit")
    kept = ({key: one[key] for key in one.keys() - without} for one in locked)
    return json.dumps([one for one in kept if one], sort_keys=True)


def _new_unit_settings(
    before: dict[str, Data], after: dict[str, Data], env: Variables
) -> Iterator[str]:
    """Describe the locked values of units that were added, changed or removed.

    A unit has no id that survives a new name. So the units before and after are matched by their
    locked values, together with those of the units around them.
    """

    def units(data: dict[str, Data]) -> list[tuple[Level, str]]:
        found = (one for one in levels_of(data, env) if one.kind == "unit" and _locked_values(one))
        return [(one, _settings((*one.outer, one))) for one in found]

    known = Counter(settings for _, settings in units(before))
    for unit, settings in units(after):
        known[settings] -= 1
        if known[settings] < 0:
            keys = ", ".join(f"`{key}`" for key in _locked_values(unit))
            yield f"{keys} of the unit {unit.data['name']}"
    paths = {one.path for one in levels_of(after, env) if one.kind == "unit"}
    for unit, settings in units(before):
        if known[settings] > 0 and unit.path in paths:
            yield f"the settings of the unit {unit.data['name']}"


def _changed_inheritance(was: Level, now: Level) -> Iterator[str]:
    """Describe the locked values that a role inherits, if they differ in its new place."""
    if _settings(was.outer, without=_NOT_INHERITED) != _settings(now.outer, without=_NOT_INHERITED):
        units = (one for one in (*was.outer, *now.outer) if one.kind == "unit")
        keys = sorted({key for one in units for key in _locked_values(one)} - set(_NOT_INHERITED))
        yield f"what {now.handle} inherits from its unit ({', '.join(keys)})"


def _forbidden_effects(old: Company, was: Seat, new: Company, now: Seat) -> Iterator[str]:
    """Describe the forbidden effects that editable keys have had on a seat.

    A key below `handler` can replace one kind of handler by another. A change of a seat's manager
    can change who approves its requests.
    """
    if kind_of(old.handler_of(was)) != kind_of(new.handler_of(now)):
        yield f"the kind of handler of {now.handle}"
    if now.is_agent:
        before = set(old.approvers_of(was.handle))
        after = set(new.approvers_of(now.handle))
        # Refuse if an existing seat becomes an approver, or if no approver is left.
        if any(map(old.seat, after - before)) or (before and not after):
            yield f"who approves for {now.handle}"


def kind_of(handler: HandlerSpec | None) -> str:
    """Return the key that chooses the handler, such as `agent` or `program`, or ''."""
    return next((kind for kind in KINDS if getattr(handler, kind, None)), "")


def _sandbox(company: Company, seat: Seat) -> str:
    """Return the settings that confine the seat's code as one text, for comparisons."""
    plain = WorkspaceSpec()
    if (spec := company.workspaces.get(seat.handle)) is None:
        is_program = kind_of(company.handler_of(seat)) == "program"
        spec = plain if is_program else WorkspaceSpec(sandbox="off")
    checkout = {key: getattr(plain, key) for key in ("repo", "per", "base", "token", "keep_days")}
    return repr(structs.replace(spec, **checkout))


def _less_confined(company: Company, hired: Seat, sandboxes: set[str]) -> Iterator[str]:
    """Object to a new role that runs code, unless an existing agent has the same sandbox.

    If the file sets the sandbox role by role, a new role would otherwise run without one.
    """
    has_code = hired.tools or hired.handle in company.workspaces
    runs_code = has_code or kind_of(company.handler_of(hired)) not in ("agent", "")
    if runs_code and sandboxes and _sandbox(company, hired) not in sandboxes:
        yield f"the sandbox of {hired.handle}, which would be unlike that of any other agent"
