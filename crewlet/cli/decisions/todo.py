"""`crewlet todo`, `answer`, `approve` and `refuse`: what waits for a person, and the answers."""

import json
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.automerge import wants_to_keep
from crewlet.cli.common.exits import OK, Failed, of_acts
from crewlet.cli.common.node_client import NoNode, NoReply, NotServed, ask, if_readable
from crewlet.cli.common.options import ITEM_KEY, automerge_option, examples, remote_options
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.table import Column
from crewlet.cli.common.terminal import visible
from crewlet.cli.decisions.needs import Row, needs, reviews
from crewlet.cli.decisions.settle import row_of, say_no, say_yes, set_automerge, settle
from crewlet.cli.work.code import quoted_lines
from crewlet.common.wording import KEEP_AUTOMERGE, argument
from crewlet.turns.runs.actions import action_of, briefly
from crewlet.turns.runs.proposal import proposal_of
from crewlet.turns.runs.publication import MERGE, publication_of

EXAMPLE: Final = "approval-3f9c2a71d0"

LONG_CALL_CHARS: Final = 100
"""Longer arguments of a tool call are printed below the table, shortened to `CALL_BYTES`."""
CALL_BYTES: Final = 400

_RESULT_COLUMNS: Final = (Column("target"), Column("changed", usual=("yes",)), Column("note"))


def _with_about_column(row: Row) -> Row:
    """Add the table's column `about`: one line on what the row asks for."""
    if action := action_of(row["tool"], row.get("arguments", "")):
        return {**row, "about": action}
    if row["kind"] == "review" and row.get("fix"):
        return {**row, "about": f"{row['fix']} ({row['text']})"}
    call = row["tool"] and f"{row['tool']} {row['arguments']}"
    about = call or row.get("question") or row["text"]
    options = " | ".join(row.get("options") or ())
    return {**row, "about": f"{about} ({options})" if options else about}


_COLUMNS: Final = (
    *(Column("id"), Column("kind"), Column("handle", "seat")),
    *(Column("conversation", spare=1), Column("about", free=True)),
)


@click.command(epilog=examples("todo", "todo --person ada -o json"))
@click.option("--person", metavar="HANDLE", help="Whose items; default: yours, or else all.")
@remote_options
def todo(person: str | None, data: Path, out: Output) -> None:
    """List all that waits for a person, as the inbox does.

    `answer ID TEXT` answers a row, and `approve` and `refuse` are short for yes and no.
    `review` goes through the rows. `why` explains a held seat, `alarms` has the way out of
    an alarm, and `work show` prints an item. `report` names the command for each row.
    """
    rows = needs(data, person)
    out.rows(
        map(encode, map(_with_about_column, rows) if out.format == "table" else rows), _COLUMNS
    )
    quotes = _quotes(data) if any(row["tool"] == MERGE for row in rows) else {}
    # Long details are printed below the table, whose cells would cut them.
    for row in rows if out.format == "table" else ():
        if row.get("automerge"):
            sink.write_text(f"\ncrewlet answer {argument(row['id'])} TEXT\n  {KEEP_AUTOMERGE}\n")
        if row.get("tasks"):
            sink.write_text(f"\n{visible(row['command'])}\n  {visible(row['text'])}\n")
        if asked := publication_of(row["tool"], row.get("arguments", "")):
            facts = [*_title_and_words(data, row), *asked.lines(), *quotes.get(row["id"], ())]
            lines = [f"crewlet work diff {row['id']}", *(f"  {one}" for one in facts)]
            sink.write_text("\n".join(["", *map(visible, lines), ""]))
        elif plan := proposal_of(row["tool"], row.get("arguments", "")):
            lines = [*_title_and_words(data, row), *plan.lines()]
            sink.write_text(
                "\n".join(["\ncrewlet review", *(f"  {visible(x)}" for x in lines), ""])
            )
        elif len(row.get("arguments", "")) > LONG_CALL_CHARS:
            command = f"crewlet run show {argument(row['handle'])} {row['id']}"
            sink.write_text(f"\n{command}\n  {visible(briefly(row['arguments'], CALL_BYTES))}\n")


def _quotes(data: Path) -> dict[str, list[str]]:
    """Return the changed lines of protected files, by the id of the request to merge them."""
    waiting = []
    with if_readable("the changes to protected files"):
        waiting = reviews(data)
    return {one["request"]: quoted_lines(one["quotes"]) for one in waiting}


def _title_and_words(data: Path, row: Row) -> Iterator[str]:
    """Yield the title of a merge request's item, and the agent's own words about the work."""
    if item := row.get("item"):
        yield f"{item['key']}: {item['title']}"
    with suppress(Failed):  # the request has ended since it was listed
        request = {"handle": row["handle"], "run_id": row["id"]}
        (run,) = map(json.loads, ask(data, "run.show", request))
        if agent_words := run.get("agent_said"):
            yield f"{row['handle']} says:"
            yield from (f"> {line}" for line in agent_words.splitlines())


@click.command(epilog=examples(f"approve {EXAMPLE}", "approve ENG-7 ENG-8"))
@click.argument("ids", metavar="ID...", nargs=-1, required=True)
@remote_options
def approve(ids: Sequence[str], data: Path, out: Output) -> int:
    """Say yes to a merge, plan, call, lesson or item in review.

    An item's key stands for its plan, or for its request to merge unless another person has written
    about the work. With several ids, each gets a row, and the exit code is 4 if only some are
    approved."""
    if len(ids) == 1:
        out.rows(map(encode, say_yes(ids[0], data)), _RESULT_COLUMNS)
        return OK
    tried = [_try_approve(id, data) for id in dict.fromkeys(ids)]
    out.rows((encode(row) for rows in tried for row in rows), (Column("id"), *_RESULT_COLUMNS[1:]))
    return of_acts(sum("error" not in rows[0] for rows in tried), len(tried))


def _try_approve(id: str, data: Path) -> list[Row]:
    """Approve one of several ids. If that fails, return a row with an `error`.

    The error also goes to stderr in full, because the table has no room for it.
    """
    try:
        return [{"id": id, **row} for row in say_yes(id, data)]
    except NoNode, NotServed:
        raise
    except click.Abort:
        failed = Failed("not answered")
    except Failed as error:
        failed = error
    note(f"{visible(id[:64])}: {failed}")
    outcome = "no reply" if isinstance(failed, NoReply) else "not approved"
    return [{"id": id, "changed": False, "note": outcome, "error": str(failed)}]


@click.command(epilog=examples(f"refuse {EXAMPLE}", f'refuse {EXAMPLE} "Ask Kim first"'))
@click.argument("id")
@click.argument("reason", required=False)
@automerge_option
@remote_options
def refuse(id: str, reason: str | None, automerge: bool, data: Path, out: Output) -> None:
    """Say no, or send work back with a reason.

    With a reason, a merge, a plan or an item in review goes back to its agent. A no on an item
    counts also before it has work, and for its parts."""
    if reason and not automerge and sys.stdin.isatty():
        automerge = _wants_to_keep(row_of(id, data), data)
    out.rows(map(encode, say_no(id, reason or "", data, automerge=automerge)), _RESULT_COLUMNS)


@click.command("automerge", epilog=examples("automerge ENG-7", "automerge ENG-7 --off"))
@click.argument("key")
@click.option("--off", is_flag=True, help="Take it back.")
@remote_options
def automerge_item(key: str, off: bool, data: Path, out: Output) -> None:
    """Let an item's work merge when it passes.

    What you have written so far is instruction, and no longer makes the node ask. It covers the
    item's parts too, but lifts no hold on a part. The node still asks after a finding of its
    checks, or if another person comments, or if you comment again."""
    out.rows(map(encode, set_automerge(key, data, off=off)), _RESULT_COLUMNS)


@click.command(epilog=examples('answer ENG-9 "Apache-2.0"', f"answer {EXAMPLE} yes"))
@click.argument("id")
@click.argument("text")
@automerge_option
@remote_options
def answer(id: str, text: str, automerge: bool, data: Path, out: Output) -> None:
    """Answer a question, or anything else that needs you.

    \b
    question, asked          your answer, or one of the options
    approval, loop, lesson   yes, or no with a reason
    review                   yes, or what must change
    failed                   yes tries it again, no drops it
    unassigned               the handle of its assignee
    assigned, stalled        a comment
    held, alarm              yes resumes a paused seat; others print their remedy
    """
    if not text.strip():
        raise click.UsageError("the answer is empty")
    row = row_of(id, data)
    if not automerge and _ends_automerge(row, text.strip()):
        automerge = _wants_to_keep(row, data)
    out.rows(map(encode, settle(row, text.strip(), data, automerge=automerge)), _RESULT_COLUMNS)


def _ends_automerge(row: Row, text: str) -> bool:
    """Whether this answer ends `automerge`. A plain yes or no does that only to a question."""
    if row["kind"] in ("approval", "review"):
        return text.casefold() not in ("yes", "no")
    return row["kind"] in ("question", "asked", "assigned", "stalled")


def _wants_to_keep(row: Row, data: Path) -> bool:
    """Ask whether to keep the `automerge` of the row's item or conversation, if it has one."""
    if ITEM_KEY.fullmatch(row["id"]):
        return wants_to_keep(data, f"tracker:{row['id'].upper()}")
    is_request = row["kind"] in ("approval", "question")
    return is_request and wants_to_keep(data, row.get("conversation", ""), row["handle"])
