"""Reads and checks `approvers`, `approvals`, `notify` and `loop_guard`."""

from __future__ import annotations

from collections.abc import Iterator

from crewlet.company.approvals import (
    EXPIRE_S,
    LOOP_TURNS,
    REMIND_S,
    ApprovalSettings,
)
from crewlet.company.reader import SectionValues
from crewlet.company.seats import Directory


def read_approvals(record: SectionValues, directory: Directory) -> ApprovalSettings:
    """Read the company's keys, and the `approvers` of all units and roles."""
    empty = SectionValues(record.mark, "")
    times, notify = record.record("approvals") or empty, record.record("notify") or empty
    if "command" in notify.values and not notify.lines("command"):
        problem = "the command is empty; its first word is the program"
        directory.report.add(*notify.at("command"), problem)
    return ApprovalSettings(
        approvers=dict(_by_seat(record, directory, None)),
        expire_s=float(times.number("expire_s", EXPIRE_S)),
        remind_s=float(times.number("remind_s", REMIND_S)),
        notify=notify.lines("command"),
        loop_guard=int(record.number("loop_guard", LOOP_TURNS)),
    )


def _by_seat(
    record: SectionValues, directory: Directory, inherited: tuple[str, ...] | None
) -> Iterator[tuple[str, tuple[str, ...]]]:
    inherited = _approvers(record, directory, inherited)
    for role in record.records("roles"):
        named, seat = _approvers(role, directory, inherited), directory.by_record.get(id(role))
        if named is not None and seat is not None and seat.is_agent:
            yield seat.handle, named
    for unit in record.records("units"):
        yield from _by_seat(unit, directory, inherited)


def _approvers(
    record: SectionValues, directory: Directory, inherited: tuple[str, ...] | None
) -> tuple[str, ...] | None:
    """The record's own list, which replaces the inherited one."""
    if not record.has("approvers"):
        return inherited
    handles = []
    for index, who in enumerate(record.lines("approvers")):
        handle = directory.handle(who, record, "approvers", f"[{index}]")
        if handle and directory.by_handle[handle].is_agent:
            mark, path = record.at("approvers")
            problem = f"{handle} is an agent; an approver must be a role with `kind: human`"
            directory.report.add(mark, f"{path}[{index}]", problem)
        elif handle:
            handles.append(handle)
    return tuple(dict.fromkeys(handles))
