"""`crewlet review`: goes through what waits for a person, one row at a time."""

import json
import shutil
import sys
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

import click
from msgspec import Struct

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.automerge import giver_in
from crewlet.cli.common.exits import Failed
from crewlet.cli.common.node_client import NoNode, NoReply, ask, command_for
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.state import StateCall
from crewlet.cli.common.terminal import visible
from crewlet.cli.decisions import keys, text
from crewlet.cli.decisions.needs import Row, needs, reviews
from crewlet.cli.decisions.settle import accept, decide_merge, needs_review, say_no, settle
from crewlet.cli.work.code import for_terminal, read_diff, what_is_cut
from crewlet.common.wording import KEEP_AUTOMERGE, counted
from crewlet.turns.runs.proposal import PLAN, Proposal, proposal_of
from crewlet.turns.runs.publication import MERGE, PUSH

YES: Final = "y"
NO: Final = "n"
ANSWER: Final = "a"
AUTOMERGE: Final = "a"
DIFF: Final = "d"
SKIP: Final = "s"
MORE: Final = "m"

FIRST_WORDS_LINES: Final = 8
"""The least lines of people's words that are shown below a merge's other facts."""

_CHOICES: Final = {
    "merge": {YES: "merge", NO: "send back", DIFF: "diff"},
    "review": {YES: "accept", NO: "send back", DIFF: "diff"},
    "plan": {YES: "accept", AUTOMERGE: "accept with automerge", NO: "send back"},
    "approval": {YES: "approve", NO: "refuse"},
    "question": {ANSWER: "answer"},
    "asked": {ANSWER: "answer"},
    "loop": {YES: "continue", NO: "drop the messages"},
    "lesson": {YES: "accept", NO: "reject"},
    "failed": {YES: "try again"},
}
"""The keyboard keys that decide each kind of row, with their labels. Other kinds are only listed.

`review` is an item in review. `question` is a question that a turn waits on, and `asked` one in a
comment on an item. `loop` holds the messages that the loop guard has stopped.
"""

_MAY_HAVE_WORK: Final = ("review", "stalled", "assigned", "unassigned")
"""The kinds of row whose item may have a branch that a yes would merge."""


class Case(Struct, frozen=True):
    """One row of the inbox. If a yes would merge a branch, `review` describes that branch."""

    row: Row
    review: Row | None = None

    @property
    def kind(self) -> str:
        return "merge" if self.review else "plan" if self.plan else str(self.row["kind"])

    @property
    def plan(self) -> Proposal | None:
        return proposal_of(self.row["tool"], self.row.get("arguments", ""))

    @property
    def id(self) -> str:
        """The id for `crewlet approve`. For a branch, its request's id, or else its item's key."""
        return str(self.review["request"] or self.review["key"] if self.review else self.row["id"])


@click.command(epilog=examples("review", "review --person ada | less"))
@click.option("--person", metavar="HANDLE", help="Only what waits for this person.")
@remote_options
def review(person: str | None, data: Path, out: Output) -> None:
    """Go through what waits for you, and decide with one key.

    A merge shows the agent's summary, why the node asks, its findings, what people have written,
    and the files. A yes is for the commit that is shown, after the last page of those words.
    A plan shows the agent's text and each part; change parts first with `crewlet work set`.
    Without a terminal, or with -o json, it prints the same and changes nothing."""
    cases = _cases(data, person)
    if out.format != "table":
        out.rows((encode({**one.row, "review": one.review}) for one in cases), ())
        return
    decidable = [one for one in cases if one.kind in _CHOICES]
    if not cases:
        click.echo("Nothing waits for you.")
    elif sys.stdin.isatty() and sys.stdout.isatty():
        _go_through(decidable, data, person)
    else:
        for number, case in enumerate(decidable, 1):
            _show(case, f"{number}/{len(decidable)}")
            _print(_commands(case, data))
    if others := [one.row for one in cases if one.kind not in _CHOICES]:
        click.echo("\nNo key settles these:")
        _print((row["kind"], [row["text"], f"  {row['command']}"]) for row in others)


def _cases(data: Path, person: str | None) -> list[Case]:
    """Return a case for each row of the person's inbox. With None, take the default inbox."""
    # If an agent's turn runs this command, the node refuses this call, and the command ends here.
    requests = {one["request"]: one for one in reviews(data)}
    cases = []
    for row in needs(data, person):
        if person and row["people"] and person not in row["people"]:
            continue
        cases.append(
            Case(row, requests[row["id"]]) if row["id"] in requests else _case_of(row, data)
        )
    return cases


def _case_of(row: Row, data: Path) -> Case:
    """Fetch what the inbox omits for an item: its branch, whole question or agent's summary."""
    if (row["kind"] in _MAY_HAVE_WORK or row["commit"]) and (branches := reviews(data, row["id"])):
        return Case(row, branches[0])
    if row["kind"] == "asked":
        (question,) = _comments(row["id"], data, comments=1, comments_before=row["comment"] + 1)
        return Case({**row, "question": question["text"]})
    if row["kind"] == "review":
        agent_comments = (one for one in _comments(row["id"], data) if one["by"] == row["handle"])
        # The summary is the agent's last comment, or '' if it has written none.
        return Case({**row, "summary": "".join([one["text"] for one in agent_comments][-1:])})
    return Case(row)


def _comments(key: str, data: Path, **which: int) -> list[Row]:
    return list(StateCall(data, False, {}).read("work.show", {"key": key, **which})["comments"])


def _show(case: Case, counter: str, *, pages: bool = False) -> list[str]:
    """Print the case under a heading. `counter` counts the cases, as in "2/5".

    With `pages`, people's words fill at most a screen. The result has their remaining lines.
    """
    click.secho(f"\n[{counter}] {visible(text.heading(case.row, case.review))}", bold=True)
    if case.review is None:
        _print(
            text.of_plan(plan, case.row["handle"]) if (plan := case.plan) else text.of_row(case.row)
        )
        return []
    facts, words = _lines(text.of_merge(case.review)), _lines(text.of_words(case.review))
    lines_shown = max(_page_lines() - len(facts) - 1, FIRST_WORDS_LINES) if pages else len(words)
    _write([*facts, *words[:lines_shown]])
    return words[lines_shown:]


def _page_lines() -> int:
    """Return how many lines fit on the screen above the question."""
    return max(shutil.get_terminal_size().lines - 3, FIRST_WORDS_LINES)


def _lines(facts: text.Facts) -> list[str]:
    columns = shutil.get_terminal_size((1000, 0)).columns if sys.stdout.isatty() else 1000
    return list(text.lines_of(facts, columns))


def _write(lines: Sequence[str]) -> None:
    sink.write_text("".join(f"{line}\n" for line in lines))


def _print(facts: text.Facts) -> None:
    _write(_lines(facts))


def _commands(case: Case, data: Path) -> text.Facts:
    """Yield the commands that decide the case, for output that is not a terminal."""
    choices = _choices(case)
    if case.kind in ("question", "asked"):
        yield "answer", [command_for(data, "answer", case.id, "TEXT")]
        if giver_in(data, case.row["conversation"], case.row["handle"]):
            yield "", [KEEP_AUTOMERGE]
    elif case.kind == "failed":
        yield "retry", [command_for(data, "answer", case.id, "yes")]
    else:
        yield "diff", [command_for(data, "work", "diff", case.id)] if DIFF in choices else []
        if case.review and needs_review(case.review, data):
            yield "yes", [f"{command_for(data, 'review')}, in a terminal"]
        else:
            yield "yes", [command_for(data, "approve", case.id)]
        if case.plan:
            yield "automerge", [command_for(data, "answer", case.id, "yes", "--automerge")]
        yield "no", [command_for(data, "refuse", case.id, "REASON")]


def _choices(case: Case) -> dict[str, str]:
    """Return the label of each key that the person may press. Digits pick a question's options."""
    options = enumerate((case.row.get("options") or ())[:9], 1)
    chosen = {str(number): visible(option[:20]) for number, option in options}
    diff = {DIFF: "diff"} if case.row["tool"] in (MERGE, PUSH) else {}
    return {**chosen, **_CHOICES[case.kind], **diff, SKIP: "skip", keys.QUIT: "quit"}


# -- in a terminal ---------------------------------------------------------------------


def _go_through(cases: Sequence[Case], data: Path, person: str | None) -> None:
    """Let the person decide each case. Ctrl-C and Ctrl-D quit, and undo no earlier decision."""
    tally = Counter[str]()
    with suppress(KeyboardInterrupt, EOFError):
        for number, case in enumerate(cases, 1):
            outcome = _decide_case(case, f"{number}/{len(cases)}", data, person)
            if outcome == "quit":
                break
            tally[outcome] += 1
    if cases:
        left = len(cases) - tally["decided"] - tally["gone"]
        click.echo(f"\n{tally['decided']} decided, {left} left.")


def _decide_case(
    listed: Case, counter: str, data: Path, person: str | None
) -> Literal["decided", "skipped", "gone", "quit"]:
    """Show one row, and ask for keys until the person has decided, skipped it or quit.

    If the node refuses the decision, the row is read and shown again, and a text that the person
    has typed is offered again. The result is "gone" if the row no longer waits.
    """
    draft = ""
    while (case := _current(listed, data, person)) is not None:
        unread = _show(case, counter, pages=True)
        click.echo()
        answer = None
        while answer is None:
            key = _choose(case, unread)
            if key in (SKIP, keys.QUIT):
                return "skipped" if key == SKIP else "quit"
            if key == MORE:
                _write(unread[: _page_lines()])
                unread = unread[_page_lines() :]
            else:
                answer = _answer_for_key(key, case, draft, data)
        try:
            sets_automerge = case.kind == "plan" and key == AUTOMERGE
            rows = _settle(
                case, answer, data, automerge=sets_automerge or _wants_automerge(case, answer, data)
            )
        except NoNode, NoReply:
            raise
        except Failed as failed:
            note(str(failed))
            draft = "" if answer in ("yes", "no") else answer.removeprefix("no: ")
        else:
            _print(("", [row["note"]]) for row in rows)
            return "decided"
    click.echo(f"\n[{counter}] {visible(text.heading(listed.row, listed.review))} waits no more.")
    return "gone"


def _choose(case: Case, unread: Sequence[str]) -> str:
    """Ask for a key. While lines of people's words are `unread`, a yes is not among the choices."""
    if not unread:
        return keys.choose("", _choices(case))
    others = {key: label for key, label in _choices(case).items() if key != YES}
    return keys.choose("", {MORE: f"more ({counted(len(unread), 'line')})", **others}, MORE)


def _current(case: Case, data: Path, person: str | None) -> Case | None:
    """Read the case again, or return None if it no longer waits.

    Since the list was made, a new commit or an objection may have replaced its request.
    """
    if case.plan:
        on_item = (x for x in needs(data, person) if x["conversation"] == case.row["conversation"])
        return next((Case(row) for row in on_item if row["tool"] == PLAN), None)
    if (old := case.review) is None:
        rows = (row for row in needs(data, person) if row["id"] == case.id)
        return next((_case_of(row, data) for row in rows if row["kind"] == case.kind), None)
    branches = reviews(data, old["key"])
    return next((Case(case.row, one) for one in branches if one["branch"] == old["branch"]), None)


def _answer_for_key(key: str, case: Case, draft: str, data: Path) -> str | None:
    """Return the answer that the key gives, asking for a text if it needs one.

    The answer is `yes`, `no`, `no: REASON` or the answer to a question. None means that there is
    none yet, as after showing the diff. `draft` is the text that the prompt starts with.
    """
    if key == DIFF:
        _show_diff(case, data)
        return None
    if key.isdigit():
        return str(case.row["options"][int(key) - 1])
    if key == YES or (case.kind == "plan" and key == AUTOMERGE):
        return "yes"
    if key == ANSWER:
        return keys.text("Your answer (empty goes back):", draft) or None
    if case.kind in ("merge", "review", "plan"):
        reason = keys.text("What must change (empty goes back):", draft)
        return f"no: {reason}" if reason else None
    reason = keys.text("Reason (optional):", draft) if case.kind == "approval" else ""
    return f"no: {reason}" if reason else "no"


def _wants_automerge(case: Case, answer: str, data: Path) -> bool:
    """Ask whether to set `automerge` with an answer or with work that is sent back.

    Without `automerge`, the person's text counts as an objection, so the node asks before a merge.
    """
    if case.plan and answer != "yes":  # the later yes can set it, so ask only if it would end
        is_set = giver_in(data, case.row["conversation"], case.row["handle"])
        choices = {YES: "keep it", NO: "end it"}
        return bool(is_set) and keys.choose("This ends automerge.  ", choices, NO) == YES
    is_answer = case.kind in ("question", "asked")
    if not (is_answer or (case.kind in ("merge", "review") and answer != "yes")):
        return False
    (status,) = map(json.loads, ask(data, "status"))
    choices = {YES: "merge it when it passes", NO: "ask me first"}
    if not status.get("merges"):
        return False
    is_set = giver_in(data, case.row["conversation"], case.row["handle"])
    question = "This ends automerge. Keep it?  " if is_set else "Automerge?  "
    return keys.choose(question, choices, NO) == YES


def _settle(case: Case, answer: str, data: Path, *, automerge: bool) -> list[Row]:
    """Send the `answer` to the node, and return the rows to print."""
    # Without a waiting request, the answer is addressed to the item itself.
    is_item = case.kind == "review" or (case.review is not None and not case.review["request"])
    if is_item and answer != "yes":
        return say_no(case.id, answer.removeprefix("no: "), data, automerge=automerge)
    if case.review:
        return decide_merge(case.review, answer, data, automerge=automerge, has_read_all=True)
    if is_item:  # `accept` merges nothing: work that has passed meanwhile was never shown
        return accept(case.id, data)
    return settle(case.row, answer, data, automerge=automerge)


def _show_diff(case: Case, data: Path) -> None:
    try:
        diff = json.loads(read_diff(data, case.id))
    except Failed as failed:
        note(str(failed))
        return
    if case.review and diff.get("end") != case.review["commit"]:
        note("the item has newer work than this; skip it, and run `crewlet review` again")
        return
    patch = for_terminal(diff)
    if patch.count("\n") + 2 > shutil.get_terminal_size().lines:
        click.echo_via_pager(patch)
    else:
        click.echo(patch)
    if cut := what_is_cut(diff):
        note(cut)
