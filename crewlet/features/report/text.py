"""Words a report for a terminal, and for a notice. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Final, NamedTuple
from zoneinfo import ZoneInfo

from crewlet.events.bodies import WorkChecked
from crewlet.features.approvals.wording import MAX_NOTICE_BYTES
from crewlet.features.report.results import CompanyReport, Need
from crewlet.turns.runs.actions import action_of
from crewlet.turns.runs.publication import publication_of
from crewlet.wording import counted

MAX_TITLE_CHARS: Final = 50
MAX_TEXT_CHARS: Final = 200

_VERDICTS: Final = {
    "merged": "merged {}",
    "passed": "check passed on {}, not merged",
    "failed": "check failed on {}",
    "unchanged": "no change",
}


class Line(NamedTuple):
    """`key` is that of an item or a seat."""

    key: str
    text: str
    command: str = ""


def outcome(state: str, check: WorkChecked | None, *, is_known: bool) -> str:
    """Say what the node's records show of a closed item."""
    if state == "dropped" and (check is None or check.verdict != "merged"):
        return "dropped"
    if check is None:
        return "not checked" if is_known else "check unknown"
    verdict = _VERDICTS.get(check.verdict, "checked {}").format(check.commit[:7])
    times = "once" if check.sent_back == 1 else f"{check.sent_back} times"
    return f"{verdict}, sent back {times}" if check.sent_back else verdict


def heading(report: CompanyReport) -> str:
    return f"{report.company} since {_local(report.since, report)} ({report.timezone})"


def sections(report: CompanyReport) -> dict[str, list[Line]]:
    """Return those that have lines. Alarms are shown once, among what needs a person."""
    found = {
        "Missing": [Line("", f"{k}: {short(v)}") for k, v in report.coverage.missing.items()],
        "Needs you": [need_line(row) for row in report.needs_you],
        "Stuck": [_item(row.key, row.title, row.text) for row in report.stuck if row.key],
        "Working": [_item(row.key, row.title, row.text) for row in report.working],
        "Done": [_item(r.key, r.title, f"{r.text}, {_usd(r.cost_usd)}") for r in report.done],
        "Cost": [] if report.cost_usd is None else [Line("", _cost(report, report.cost_usd))],
        "Notes": list(_notes(report)),
    }
    if report.coverage.complete:
        for name in ("Needs you", "Done"):
            found[name] = found[name] or [Line("", "nothing")]
    return {name: lines for name, lines in found.items() if lines}


def need_line(row: Need) -> Line:
    what = {
        "review": "waits for a review",
        "assigned": f"assigned to {row.handle}",
        "unassigned": "has no assignee",
        "asked": row.question.replace("```", ""),
        "stalled": row.fix,
        "failed": f"failed: {row.text}",
    }.get(row.kind, action_of(row.tool, row.arguments) or row.text)
    if code := publication_of(row.tool, row.arguments):
        what = ". ".join(
            filter(None, (code.action, code.check.rstrip("."), f"Files: {', '.join(code.files)}"))
        )
    if row.item is None:
        return Line(row.handle, short(what), row.command)
    line = _item(row.item["key"], row.item["title"], what)
    options = f" Options: {short(' | '.join(row.options))}" if row.options else ""
    return Line(line.key, line.text + options, row.command)


def notice(report: CompanyReport) -> str:
    """The longest sections are shortened until the text fits, so that each keeps its count."""
    found = sections(report)
    for most in range(100, -1, -1):
        blocks = ("\n".join(_block(name, lines, most)) for name, lines in found.items())
        text = "\n\n".join([short(heading(report)), *blocks])
        if len(text.encode()) <= MAX_NOTICE_BYTES:
            break
    return text


def short(text: str, most: int = MAX_TEXT_CHARS) -> str:
    """Return one line, so that a user's text cannot pass for a row of the report."""
    line = " ".join(text.split())
    return line if len(line) <= most else f"{line[: most - 1]}…"


def _block(name: str, lines: Sequence[Line], most: int) -> Iterator[str]:
    yield name
    for line in lines[:most]:
        command = line.command and f"(`{line.command}`)"
        yield " ".join(filter(None, ("-", line.key, line.text, command)))
    if len(lines) > most:
        yield f"- and {len(lines) - most} more (`crewlet report`)"


def _item(key: str, title: str, text: str) -> Line:
    return Line(key, f"{short(title, MAX_TITLE_CHARS)}: {short(text)}")


def _cost(report: CompanyReport, usd: float) -> str:
    text = f"at least {_usd(usd)}" if "cost" in report.coverage.missing else _usd(usd)
    if report.unpriced_requests:
        text += f", and {counted(report.unpriced_requests, 'request')} without a price"
    if report.budget_usd is not None:
        text += f"; the budget is {_usd(report.budget_usd)} a day"
    return text


def _notes(report: CompanyReport) -> Iterator[Line]:
    if crashes := report.crashes:
        last = _local(crashes[-1], report)
        yield Line("", f"{counted(len(crashes), 'restart')} after a crash, the last on {last}")
    if report.backup_overdue:
        yield Line("", "no backup in the last 7 days", "crewlet backup DIR")
    if omitted := report.coverage.omitted:
        yield Line("", f"{counted(omitted, 'more item')} not listed", "crewlet work ls")


def _usd(amount: float) -> str:
    return f"${amount:.4f}" if 0 < amount < 0.01 else f"${amount:,.2f}"


def _local(at: datetime, report: CompanyReport) -> str:
    return f"{at.astimezone(ZoneInfo(report.timezone)):%a %d %b %H:%M}"
