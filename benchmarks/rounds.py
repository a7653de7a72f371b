"""Runs subjects in alternating rounds and reports their medians."""

from collections.abc import Iterator, Mapping, Sequence

from benchmarks.report import Report

Measured = Mapping[str, Sequence[float]]
"""The value of each round, by subject."""


def in_turns[T](subjects: Sequence[T], rounds: int) -> Iterator[T]:
    """Yield each subject once a round. The order rotates, so that no subject always goes first."""
    for turn in range(rounds):
        shift = turn % len(subjects)
        yield from subjects[shift:]
        yield from subjects[:shift]


def compare(
    report: Report, measured: Measured, limit: str, metric: str, unit: str, *, suffix: str = ""
) -> None:
    """Add a row for each subject. Its ratio is the median of the rounds' ratios, because a slow
    round affects the subject and the limit alike. There is none if the limit was not measured.
    """
    for subject, values in measured.items():
        pairs = zip(values, measured[limit], strict=True) if limit in measured else ()
        ratios = [mine / least for mine, least in pairs if least]
        report.add_rounds(f"{subject}{suffix}", metric, unit, values, ratios)
