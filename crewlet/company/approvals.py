"""Reads who approves for each seat, how people are asked, and the limit of the loop guard."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

from msgspec import Struct, field

from crewlet.company.key import Key
from crewlet.company.reader import SectionValues

if TYPE_CHECKING:
    from crewlet.company.model import Company
    from crewlet.company.seats import Directory

DAY_S: Final = 24 * 3600
EXPIRE_S: Final = 3 * DAY_S
REMIND_S: Final = 4 * 3600
LOOP_TURNS: Final = 8


def approvers_key(default: str) -> Key:
    return Key(
        shape="lines",
        default=default,
        example="[boss]",
        about="Handles or names of the humans who may approve calls and answer questions.",
    )


APPROVAL_KEYS: Final = {
    "approvers": approvers_key("a seat's human managers, else all humans"),
    "approvals": Key(
        shape="table", of="approvals", about="Reminders and expiry of questions to people."
    ),
    "notify": Key(
        shape="table", of="notify", about="A further way to tell people that a question waits."
    ),
    "loop_guard": Key(
        shape="integer",
        default=str(LOOP_TURNS),
        minimum=0,
        maximum=1000,
        example="20",
        about="Wakes by agents in one conversation before a person is asked. 0 turns it off.",
    ),
}

APPROVAL_SECTIONS: Final = {
    "approvals": {
        "expire_s": Key(
            shape="number",
            default=str(EXPIRE_S),
            minimum=1,
            maximum=30 * DAY_S,
            example="86400",
            about="Seconds after which an unanswered question counts as refused.",
        ),
        "remind_s": Key(
            shape="number",
            default=str(REMIND_S),
            minimum=0,
            maximum=30 * DAY_S,
            example="3600",
            about="Seconds until the first reminder; the wait doubles each time. 0 means none.",
        ),
    },
    "notify": {
        "command": Key(
            shape="command",
            required=True,
            example="[python, notify.py]",
            about="A program that gets each question and reminder as JSON on standard input.",
        ),
    },
}


class ApprovalSettings(Struct, frozen=True, kw_only=True):
    """`approvers` has the seats for which the file names approvers, by handle."""

    approvers: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    expire_s: float = EXPIRE_S
    remind_s: float = REMIND_S
    notify: tuple[str, ...] = ()
    loop_guard: int = LOOP_TURNS


def approvers_of(company: Company, handle: str) -> tuple[str, ...]:
    """The humans who may answer the seat's questions. If there are none, only an operator can."""
    if (named := company.approvals.approvers.get(handle)) is not None:
        return named
    humans = tuple(seat.handle for seat in company.seats if not seat.is_agent)
    return tuple(one for one in company.managers_of(handle) if one in humans) or humans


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
