"""Turns a report into text, for a terminal and for a notice. No I/O."""

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Final, NamedTuple
from zoneinfo import ZoneInfo

from crewlet.common.display_names import word
from crewlet.common.wording import KEEP_AUTOMERGE, argument, counted, guess_note
from crewlet.features.approvals.wording import MAX_NOTICE_BYTES, fitted
from crewlet.features.supervision.report.results import (
    CompanyReport,
    Finished,
    LastAnswer,
    Merge,
    Need,
)
from crewlet.framework.todo import FAILED_SHOWN
from crewlet.framework.unfinished import UnfinishedTask
from crewlet.turns.runs.actions import action_of, briefly
from crewlet.turns.runs.publication import publication_of

MAX_TITLE_CHARS: Final = 50
MAX_TEXT_CHARS: Final = 200
MAX_REQUEST_CHARS: Final = 600
"""The most characters of a call's arguments, or of the reason why work was not merged.

They get more room than other texts, because a person decides by them.
"""
MAX_ANSWER_BYTES: Final = 300
MAX_DEAD_LETTERS: Final = 3


class Line(NamedTuple):
    """One line of the report. `key` is an item's key or a seat's handle, or is empty."""

    key: str
    text: str
    command: str = ""


def heading(report: CompanyReport) -> str:
    return f"{report.company} since {_local(report.since, report)} ({report.timezone})"


def sections(report: CompanyReport) -> dict[str, list[Line]]:
    """Return the lines of each section by its title, leaving out empty sections.

    `report.stuck` has the items that wait. One that `moves` waits only for work that goes on by
    itself, so it is listed as "Waiting". The rows without a key are alarms, which are shown only
    under "Needs you".
    """
    waits = [row for row in report.stuck if row.key]
    item_commits = {row.commit for row in report.done}  # these merges are shown with their item
    other_merges = [one for one in report.merges if one.commit not in item_commits]
    merges = [_merge(one) for one in other_merges if not one.undone]
    undone = [_closed(row) for row in report.done if row.verdict == "undone"]
    closed = [row for row in report.done if row.verdict != "undone"]
    found = {
        "Missing": [Line("", f"{k}: {short(v)}") for k, v in report.coverage.missing.items()],
        "Needs you": list(_needs(report.needs_you)),
        "Stuck": [_item(row.key, row.title, row.text) for row in waits if not row.moves],
        "Waiting": [_item(row.key, row.title, row.text) for row in waits if row.moves],
        "Working": [_item(row.key, row.title, row.text) for row in report.working],
        "Done": [_closed(row) for row in closed if row.state == "done"] + merges,
        "Undone": undone + [_merge(one) for one in other_merges if one.undone],
        "Dropped": [_closed(row) for row in closed if row.state != "done"],
        "Answers": [_answer(one) for one in report.answers],
        "Cost": [] if report.cost_usd is None else [Line("", _cost(report, report.cost_usd))],
        "Notes": list(_notes(report)),
    }
    if report.coverage.complete:
        for name in ("Needs you", "Done"):
            found[name] = found[name] or [Line("", "nothing")]
    return {name: lines for name, lines in found.items() if lines}


def _needs(rows: Sequence[Need]) -> Iterator[Line]:
    """Yield the lines of "Needs you".

    More than MAX_DEAD_LETTERS failed messages of one seat share a line. Otherwise one failing
    schedule could fill the whole report.
    """
    dead = [row for row in rows if row.kind == "failed" and row.item is None]
    # The report reads at most FAILED_SHOWN failed messages, so there may be more.
    is_cut = sum(row.kind == "failed" for row in rows) >= FAILED_SHOWN
    for row in rows:
        alike = [one for one in dead if one.handle == row.handle] if row in dead else []
        if len(alike) <= MAX_DEAD_LETTERS:
            yield from need_lines(row)
        elif row is alike[0]:
            count = f"at least {len(alike)}" if is_cut else len(alike)
            what = f"{count} messages failed; the newest: {row.text}"
            yield Line(row.handle, short(what), "crewlet dlq list")


def need_line(row: Need) -> Line:
    """Return the line of one thing that needs a person, with the command that deals with it."""
    what = _what_waits(row)
    if row.item is None:
        publication = publication_of(row.tool, row.arguments)
        # Only a push has a `tree`. A merge without an item has no title, so its branch is shown.
        is_merge = publication is not None and not publication.tree
        branch = f"{short(publication.branch)}: " if publication and is_merge else ""
        return Line(row.handle, branch + what, row.command)
    title = short(row.item["title"], MAX_TITLE_CHARS)
    options = f" Options: {short(' | '.join(row.options))}" if row.options else ""
    merge = f" `crewlet approve {argument(row.id)}` merges {row.commit[:7]}." if row.commit else ""
    keep = f"; {KEEP_AUTOMERGE}" if row.automerge else ""
    return Line(row.item["key"], f"{title}: {what}{options}{merge}{keep}", row.command)


def _what_waits(row: Need) -> str:
    """Say what the row asks of a person. A request to merge or push shows its cause first."""
    if publication := publication_of(row.tool, row.arguments):
        checked = publication.check.replace(row.fix, "").rstrip(". ")
        facts = ". ".join(
            filter(None, (publication.action, checked, f"Files: {', '.join(publication.files)}"))
        )
        # The cause may quote a long error of git and end with the remedy, so it is cut in the
        # middle.
        cause = fitted(" ".join(row.fix.split()), MAX_REQUEST_CHARS, " […] ")
        return f"{cause} Asked: {short(facts)}" if cause else short(facts)
    if action := action_of(row.tool, row.arguments):
        return short(action)
    if row.kind == "approval" and row.arguments:
        return short(f"{row.tool} {briefly(row.arguments, MAX_TEXT_CHARS)}", MAX_REQUEST_CHARS)
    by_kind = {
        "review": row.fix or "waits for a review",
        "assigned": f"assigned to {row.handle}",
        "unassigned": "has no assignee",
        "asked": row.question.replace("```", ""),
        "stalled": row.fix,
        "failed": f"failed: {row.text}",
    }
    return short(by_kind.get(row.kind, row.text))


def need_lines(row: Need) -> list[Line]:
    """Return the row's line, and one for each further cause among its unfinished tasks."""
    newest: dict[str, UnfinishedTask] = {}
    for task in row.tasks:
        newest.setdefault(task.cause, task)
    others = [task_line(task) for task in newest.values()][1:]
    return [need_line(row), *(Line(row.handle, f"also {one.text}", one.command) for one in others)]


def task_line(task: UnfinishedTask) -> Line:
    what = f"{task.start.text} {word('ending', task.how)}"
    text = ": ".join(filter(None, (what, task.reason)))
    return Line("", short(text), f"crewlet turn show {argument(task.turn_id)}")


def notice(report: CompanyReport) -> str:
    """Return the report as one message of at most MAX_NOTICE_BYTES.

    The longest sections lose lines until it fits, and say how many. Agents' answers are only
    counted: they may contain anything that an agent can read, and a notice leaves the node.
    """
    found = sections(report)
    if report.answers:
        found["Answers"] = [_count_of_answers(report)]
    for most in range(100, -1, -1):
        blocks = ("\n".join(_block(name, lines, most)) for name, lines in found.items())
        text = "\n\n".join([short(heading(report)), *blocks])
        if len(text.encode()) <= MAX_NOTICE_BYTES:
            break
    return text


def short(text: str, most: int = MAX_TEXT_CHARS) -> str:
    """Return the text as one line of at most `most` characters.

    With a line break, a user's text could pass for further rows of the report.
    """
    line = " ".join(text.split())
    return line if len(line) <= most else f"{line[: most - 1]}…"


def _block(name: str, lines: Sequence[Line], most: int) -> Iterator[str]:
    """Yield a section of a notice: its title, and at most `most` of its lines."""
    yield name
    for line in lines[:most]:
        command = line.command and f"(`{line.command}`)"
        yield " ".join(filter(None, ("-", line.key, line.text, command)))
    if len(lines) > most:
        yield f"- and {len(lines) - most} more (`crewlet report`)"


def _item(key: str, title: str, text: str) -> Line:
    return Line(key, f"{short(title, MAX_TITLE_CHARS)}: {short(text)}")


def _closed(row: Finished) -> Line:
    cost = _usd(row.cost_usd + row.parts_cost_usd) + guess_note(row.cost_guessed)
    whole = " with its parts" if row.parts_cost_usd else ""
    return _item(row.key, row.title, f"{row.text}, {cost}{whole}{_because(row.reason)}")


def _merge(merge: Merge) -> Line:
    fate = short(merge.undone) or f"merged {merge.commit[:7]}{_because(merge.reason)}"
    text = f"{short(merge.branch, MAX_TITLE_CHARS)}: {fate}"
    return Line(merge.items[0] if merge.items else merge.seat, text)


def _answer(one: LastAnswer) -> Line:
    """Return an agent's answer as one line, with ¶ for its line breaks.

    Otherwise it could pass for further rows of the report. A long one is cut in the middle, because
    a warning often comes last.
    """
    lines = (" ".join(line.split()) for line in one.text.splitlines() if line.strip())
    quote = f"{one.seat} says: {fitted(' ¶ '.join(lines), MAX_ANSWER_BYTES, ' […] ')}"
    if one.key:
        return Line(one.key, quote, f"crewlet work show {argument(one.key)}")
    return Line("", f"{short(one.schedule)}: {quote}", f"crewlet turn show {argument(one.turn_id)}")


def _count_of_answers(report: CompanyReport) -> Line:
    since = report.since.astimezone(ZoneInfo(report.timezone)).isoformat(timespec="seconds")
    command = f"crewlet report --since {argument(since)}"
    return Line("", counted(len(report.answers), "answer"), command)


def _because(reason: str) -> str:
    return reason and f" ({short(reason)})"


def _cost(report: CompanyReport, usd: float) -> str:
    text = f"at least {_usd(usd)}" if "cost" in report.coverage.missing else _usd(usd)
    if report.guessed_requests:
        text += f", with a guessed price for {counted(report.guessed_requests, 'request')}"
    if report.unpriced_requests:
        text += f", and {counted(report.unpriced_requests, 'request')} without a price"
    if report.budget_usd is not None:
        text += f"; the budget is {_usd(report.budget_usd)} a day"
    return text


def _notes(report: CompanyReport) -> Iterator[Line]:
    if lost := report.undone_revision:
        what = f"a restart has undone changes of revision {lost}, which the company file lacks"
        yield Line("", what, f"crewlet revision show {argument(str(lost))} | crewlet apply -")
    if crashes := report.crashes:
        last = _local(crashes[-1], report)
        restarts = counted(len(crashes), "restart")
        yield Line("", f"{restarts} after a crash or a forced stop, the last on {last}")
    if skipped := report.skipped_fires:
        command = "crewlet events --type turn_trigger_skipped --text stale"
        yield Line("", f"{counted(skipped, 'stale task')} of schedules skipped", command)
    if missed := report.missed_fires:
        command = "crewlet events --type scheduled_task_fired --text missed"
        yield Line("", f"{counted(missed, 'time')} of schedules missed in an outage", command)
    if report.backup_overdue:
        yield Line("", "no backup in the last 7 days", "crewlet backup DIR")
    if omitted := report.coverage.omitted:
        yield Line("", f"{counted(omitted, 'more item')} not listed", "crewlet work ls")


def _usd(amount: float) -> str:
    return f"${amount:.4f}" if 0 < amount < 0.01 else f"${amount:,.2f}"


def _local(at: datetime, report: CompanyReport) -> str:
    return f"{at.astimezone(ZoneInfo(report.timezone)):%a %d %b %H:%M}"
