"""Computes the instants at which a cron rule is due in a time zone, including clock changes.

cronsim parses the rule and yields wall-clock times; this module maps them to instants as Debian's
cron does. A fixed-time rule (neither minute nor hour starts with `*`) is due once for each time: in
the first pass of a repeated hour, and at the end of a skipped hour. Any other rule is an interval:
it is due in both passes, and never in skipped time.
"""

from collections import deque
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Final
from zoneinfo import ZoneInfo, available_timezones

from cronsim import CronSim, CronSimError

FIELDS: Final = "minute, hour, day of month, month, day of week"
UTC_ZONE: Final = "UTC"

_FOLD: Final = timedelta(hours=3)
"""No zone turns its clocks back by more than this."""

_STEPS: Final = (
    ("minutes", 60, "minutes", "hourly", "at minute"),
    ("hours", 24, "hours", "daily", "at hour"),
    ("days", 31, "days", "monthly", "on day"),
    ("months", 12, "months", "yearly", "in month"),
    ("weekdays", 7, "days", "weekly", "on weekday"),
)
"""For each field: cronsim's name, the number of its values, and the words for a warning."""

_MINUTE: Final = timedelta(minutes=1)
_NOT_PORTABLE: Final = {"localtime", "Factory"}
"""Names in the zone database that differ between machines or are not real zones."""


@cache
def zones() -> frozenset[str]:
    """The names of all time zones, without the machine-specific ones."""
    return frozenset(available_timezones() - _NOT_PORTABLE)


def normal(cron: str) -> str:
    """Normalise white space and case, so that rules can be compared."""
    return " ".join(cron.upper().split())


def rule_fault(cron: str) -> str:
    """Why the rule is invalid, as a sentence without its subject; empty if it is valid."""
    fields = len(cron.split())
    if fields != len(FIELDS.split(", ")):
        return f"has {fields} field{'' if fields == 1 else 's'}, and five are needed: {FIELDS}"
    try:
        walk = CronSim(cron, datetime(2024, 1, 1))
    except (CronSimError, ValueError) as error:
        return f"has a wrong {str(error).replace('Bad ', '')}; its fields are {FIELDS}"
    return "" if next(walk, None) is not None else "never comes due: there is no such day"


def step_doubt(cron: str) -> str:
    """Why a valid rule is far from the interval that its step suggests, as in `*/90`; or ''.

    A step only picks values of its field. It does not count on into the next hour, day or year.
    """
    for index, (field, words) in enumerate(zip(cron.split(), _STEPS, strict=True)):
        name, size, units, period, word = words
        for term in field.split(","):
            span, _, step = term.partition("/")
            if not step or int(step) in (1, size) or span[0] in "Ll":
                continue
            # Parse a rule with only this term, to see which values the term picks.
            alone = " ".join(term if at == index else "*" for at in range(len(_STEPS)))
            picked = sorted(map(str, getattr(CronSim(alone, datetime(2024, 1, 1)), name)), key=int)
            if len(picked) == 1:
                when = f"{period}, {word} {picked[0]}"
            elif span == "*" and index < 2 and 2 * int(step) > size:  # `*/45`: minutes 0 and 45
                when = f"{word}s {' and '.join(picked)}"
            else:
                continue
            return f"does not mean every {step} {units}: the step `{term}` fires {when}"
    return ""


def instants(cron: str, zone: str, after: datetime) -> Iterator[datetime]:
    """Yield each due instant (UTC) after `after`, in order. Ends if none comes within 50 years."""
    fields = cron.split()
    fixed = not fields[0].startswith("*") and not fields[1].startswith("*")
    instants_of = _fixed if fixed else _interval
    last = after
    for instant in instants_of(cron, ZoneInfo(zone), after):
        if instant > last:
            last = instant
            yield instant


def label(instant: datetime, zone: str) -> str:
    """Format an instant as local time. The offset tells the two passes of a repeated hour apart."""
    return instant.astimezone(ZoneInfo(zone)).isoformat(timespec="minutes")


def _fixed(cron: str, zone: ZoneInfo, after: datetime) -> Iterator[datetime]:
    """Yield the instants of a fixed-time rule. A skipped time moves to the end of the gap."""
    for wall in CronSim(cron, _wall(after, zone)):
        while not _exists(wall, zone):
            wall += _MINUTE
        yield _first(wall, zone)


def _interval(cron: str, zone: ZoneInfo, after: datetime) -> Iterator[datetime]:
    """Instants of an interval rule. Those in the second pass of an hour are queued until due."""
    second_pass: deque[datetime] = deque()
    for wall in CronSim(cron, _wall(after, zone) - _upcoming_shift_back(after, zone)):
        if not _exists(wall, zone):
            continue
        first = _first(wall, zone)
        again = _instant(wall.replace(fold=1), zone)
        while second_pass and second_pass[0] < first:
            yield second_pass.popleft()
        yield first
        if again != first:
            second_pass.append(again)
    yield from second_pass


def _upcoming_shift_back(after: datetime, zone: ZoneInfo) -> timedelta:
    """How far the clocks go back shortly after `after`; zero if they do not."""
    now = _offset(after, zone)
    soon = _offset(after + _FOLD, zone)
    return max(timedelta(0), now - soon)


def _offset(instant: datetime, zone: ZoneInfo) -> timedelta:
    return instant.astimezone(zone).utcoffset() or timedelta(0)


def _wall(instant: datetime, zone: ZoneInfo) -> datetime:
    """The wall-clock time in the zone, without zone and fold."""
    return instant.astimezone(zone).replace(tzinfo=None, fold=0)


def _first(wall: datetime, zone: ZoneInfo) -> datetime:
    return _instant(wall.replace(fold=0), zone)


def _instant(wall: datetime, zone: ZoneInfo) -> datetime:
    return wall.replace(tzinfo=zone).astimezone(UTC)


def _exists(wall: datetime, zone: ZoneInfo) -> bool:
    """Whether the zone's clocks ever show this time. They skip some as summer time begins."""
    return _wall(_first(wall, zone), zone) == wall
