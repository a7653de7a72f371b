"""`schedules` and `scheduling`: cron expressions, time zones and target agents."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from msgspec import Struct

from crewlet.company.cron import UTC_ZONE, rule_fault, step_doubt, zones
from crewlet.company.key import Key
from crewlet.company.problems import Report, nearest, shown
from crewlet.company.reader import SectionValues
from crewlet.company.schedule_entry import MAX_JITTER_S, TIMEOUT_S, Schedule, Scope
from crewlet.company.section import CompanySection, Field
from crewlet.company.sections.directory import Directory, Unit

SCHEDULING: Final = {
    "timezone": Key(
        default="UTC", example="Europe/Berlin", about="Default time zone of schedules."
    ),
}


SCHEDULE: Final = {
    "name": Key(required=True, example="standup", about="Name of the schedule."),
    "cron": Key(
        required=True,
        example="0 9 * * MON-FRI",
        about="Cron expression: minute, hour, day of month, month, day of week.",
    ),
    "text": Key(
        shape="text", required=True, example="Say what is open", about="The task for the agent."
    ),
    "zone": Key(
        default="`scheduling.timezone`",
        spellings=("timezone",),
        example="Asia/Kolkata",
        about="Time zone of the cron expression.",
    ),
    "target": Key(
        default="each",
        choices=("each", "lead"),
        example="lead",
        about="Units only: send the task to each of the unit's own agents, or to its lead.",
    ),
    "timeout_s": Key(
        shape="number",
        default="the handler's",
        minimum=1,
        maximum=TIMEOUT_S,
        example="600",
        about="Time limit of the turn, in seconds; a lower limit of the handler wins.",
    ),
    "jitter_s": Key(
        shape="integer",
        default="0",
        minimum=0,
        maximum=MAX_JITTER_S,
        example="300",
        about="Maximum delay, in seconds; the delay is derived from the schedule and is constant.",
    ),
}


class _Scope(Struct, frozen=True):
    """The owner of a list of schedules: a role (id is its handle) or a unit (its path)."""

    record: SectionValues
    type: Scope
    id: str
    unit: Unit | None = None


def read_timezone(record: SectionValues, report: Report) -> str:
    """Return the company's default time zone."""
    return _zone(record.block("scheduling"), "timezone", UTC_ZONE, report)


def read_schedules(
    record: SectionValues, directory: Directory, units: Sequence[Unit], timezone: str
) -> tuple[Schedule, ...]:
    """Return the schedules of all roles and units, in file order."""
    schedules = [
        schedule
        for scope in _scopes(record, directory, units)
        for schedule in _schedules_of(scope, directory, timezone)
    ]
    return tuple(sorted(schedules, key=lambda schedule: schedule.line))


def _scopes(record: SectionValues, directory: Directory, units: Sequence[Unit]) -> Iterator[_Scope]:
    """Yield each agent's role that has schedules, and each unit. Report a human's schedules."""
    for placed in directory.placed:
        if placed.seat is not None and placed.record.has("schedules"):
            if placed.seat.is_agent:
                yield _Scope(placed.record, "role", placed.seat.handle)
            else:
                directory.report.add(
                    *placed.record.at("schedules"),
                    "a human has no schedules: no turn is run for this seat",
                )
    yield from _units(record, units, ())


def _units(record: SectionValues, units: Sequence[Unit], path: tuple[str, ...]) -> Iterator[_Scope]:
    for inner, unit in zip(record.records("units"), units, strict=True):
        names = (*path, unit.name)
        yield _Scope(inner, "unit", "/".join(names), unit)
        yield from _units(inner, unit.units, names)


def _schedules_of(scope: _Scope, directory: Directory, timezone: str) -> Iterator[Schedule]:
    """Yield the schedules of one role or unit. Report two with the same name or content."""
    by_name: dict[str, Schedule] = {}
    by_id: dict[str, Schedule] = {}
    for record in scope.record.records("schedules"):
        schedule = _schedule(record, scope, directory, timezone)
        first = by_name.setdefault(schedule.name, schedule)
        if first is not schedule:
            # Releases up to 0.11.0 accepted two of one name on one line.
            directory.report.add_unless_stored(
                *record.at("name"),
                f"a schedule {shown(schedule.name)} is already defined on line {first.line}",
            )
        original = by_id.setdefault(schedule.id, schedule)
        if original is not schedule:
            directory.report.add(
                record.location,
                record.path,
                f"this duplicates the schedule {shown(original.name)} on line {original.line} "
                "(same times, text and target); remove one",
            )
        yield schedule


def _schedule(
    record: SectionValues, scope: _Scope, directory: Directory, timezone: str
) -> Schedule:
    report = directory.report
    cron = record.line("cron")
    if cron and (fault := rule_fault(cron)):
        report.add(
            *record.at("cron"),
            f"{record.written('cron')} {fault}; for example `0 9 * * MON-FRI`",
        )
    elif cron and (doubt := step_doubt(cron)):
        report.warn(*record.at("cron"), f"{record.written('cron')} {doubt}")
    return record.onto(
        Schedule(scope_type=scope.type, scope=scope.id, name="", cron="", text=""),
        zone=_zone(record, "zone", timezone, report),
        targets=tuple(_targets(record, scope, directory)),
        line=record.location.line,
    )


def _targets(record: SectionValues, scope: _Scope, directory: Directory) -> Iterable[str]:
    """Return the handles of the target agents. Report a schedule that has no target."""
    if scope.unit is None:
        if record.has("target"):
            directory.report.add(
                *record.at("target"), "a role's schedule is for the role itself; leave this out"
            )
        return (scope.id,)
    seats = (directory.by_handle.get(handle) for handle in (*scope.unit.seats, scope.unit.lead))
    agents = {seat.handle for seat in seats if seat is not None and seat.is_agent}
    if record.line("target") != "lead":
        wanted = [handle for handle in scope.unit.seats if handle in agents]
        if not wanted and directory.whole:
            directory.report.add(
                record.location,
                record.path,
                f"{shown(scope.unit.name)} has no agent of its own to receive the task; "
                "move the schedule to a role, or to a unit with agents",
            )
        return wanted
    lead = scope.unit.lead
    if lead in agents:
        return (lead,)
    if directory.whole:
        what = f"its lead {shown(lead)} is a human" if lead else "it has no lead"
        directory.report.add(
            *record.at("target"),
            f"{shown(scope.unit.name)} can't use `lead`: {what}; use `each` for its own agents",
        )
    return ()


def _zone(record: SectionValues, key: str, default: str, report: Report) -> str:
    """Return the time zone under `key`, or `default` if it is missing. Report an unknown one."""
    zone = record.line(key)
    if not zone or zone in zones():
        return zone or default
    hint = next((f"; did you mean {one!r}?" for one in zones() if one.lower() == zone.lower()), "")
    hint = hint or nearest(zone, sorted(zones())) or "; for example Europe/Berlin, or UTC"
    report.add(*record.at(key), f"there is no time zone {record.written(key)}{hint}")
    return default


def _read(company: SectionValues, directory: Directory) -> tuple[Schedule, ...]:
    timezone = read_timezone(company, directory.report)
    return read_schedules(company, directory, directory.units, timezone)


def _entries(schedules: tuple[Schedule, ...]) -> dict[str, object]:
    return {f"schedule {one.name} of {one.scope_type} {one.scope}": one for one in schedules}


SECTION: Final = CompanySection(
    tables={
        "company": {
            "scheduling": Key(shape="table", of="scheduling", about="Defaults of all schedules."),
        },
        "unit": {
            "schedules": Key(shape="tables", of="schedule", about="Scheduled tasks of the unit."),
        },
        "role": {
            "schedules": Key(shape="tables", of="schedule", about="Scheduled tasks of the role."),
        },
        "scheduling": SCHEDULING,
        "schedule": SCHEDULE,
    },
    fields={
        "schedules": Field(_read, _entries),
        "timezone": Field(lambda company, seats: read_timezone(company, seats.report)),
    },
)
