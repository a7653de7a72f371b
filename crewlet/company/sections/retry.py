"""`retry`: the attempts of a failing message. An inner level replaces single keys."""

from typing import Final

from actors.delivery import MAX_DELIVERIES
from actors.machines.retry_policy import FIRST_BACKOFF_S, LONGEST_BACKOFF_S, Backoff, RetryPolicy
from crewlet.company.key import Key, Section
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection

DAY_S: Final = 24 * 3600

RETRY: Final = {
    "attempts": Key(
        shape="integer",
        default=str(MAX_DELIVERIES),
        minimum=1,
        maximum=10_000,
        example="3",
        about="Attempts of a message, including the first, before it becomes a dead letter.",
    ),
    "first_s": Key(
        shape="number",
        default=f"{FIRST_BACKOFF_S:g}",
        minimum=0.01,
        maximum=DAY_S,
        example="10",
        about="Wait after the first failure, in seconds; it doubles with each further one.",
    ),
    "most_s": Key(
        shape="number",
        default=f"{LONGEST_BACKOFF_S:g}, or `first_s` if longer",
        minimum=0.01,
        maximum=DAY_S,
        example="600",
        about="Longest wait between two attempts, in seconds.",
    ),
}


def read_retry(
    record: SectionValues, report: Report, inherited: RetryPolicy | None
) -> RetryPolicy | None:
    """Return `inherited` with the keys that this record states; None if no level states any."""
    retry = record.record("retry")
    if retry is None:
        return inherited
    outer = inherited or RetryPolicy()
    first_s = retry.number("first_s", outer.backoff.first_s)
    most_s = retry.number("most_s", max(first_s, outer.backoff.longest_s))
    if retry.has("first_s") and most_s < first_s:
        report.add(*retry.at("most_s"), f"this must be at least `first_s`, which is {first_s:g}")
    attempts = int(retry.number("attempts", outer.attempts))
    return RetryPolicy(attempts, Backoff(float(min(first_s, most_s)), float(most_s)))


def sets_attempts(record: SectionValues) -> bool:
    """Whether this level of the file states `retry.attempts`."""
    retry = record.record("retry")
    return retry is not None and retry.has("attempts")


def _key(default: str) -> Section:
    about = "Attempts of a failing message, and the waits between them."
    return {"retry": Key(shape="table", of="retry", default=default, about=about)}


SECTION: Final = CompanySection(
    tables={
        "company": _key("25 attempts"),
        "unit": _key("the outer unit's or the company's"),
        "role": _key("the unit's or the company's"),
        "retry": RETRY,
    },
)
