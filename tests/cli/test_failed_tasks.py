"""What the commands that follow, list and restore tasks tell a script."""

import json
from datetime import UTC, datetime

import pytest
from click.testing import CliRunner

from crewlet.cli.common.exits import Failed
from crewlet.cli.common.output import encode
from crewlet.cli.fleet.backup import schedules_due
from crewlet.cli.tasks import dlq, task
from crewlet.common.task_status import Piece, TaskStatus
from crewlet.node.calls.stream import _end
from crewlet.storage.statelog.retention.backup import BackedUpSchedule, Manifest

DRAFTS = [Piece("replace", "First try"), Piece("replace", "Second try")]

DONE = TaskStatus(handle="dev", id="a", state="done", answer="It is 7.", outcome="ack")
DEAD = TaskStatus(handle="dev", id="a", state="failed", outcome="dead_letter", reason="it broke")
UNSOUND = TaskStatus(
    handle="dev", id="a", state="failed", answer="All pass.", outcome="check_failed", reason="no"
)


def run(monkeypatch, capfd, command, rows_of, *args):
    """Return the exit code, and all that was written to stdout and to stderr."""
    module = dlq if command in dlq.dlq.commands.values() else task
    monkeypatch.setattr(module, "ask", lambda _, verb, args, **__: map(encode, rows_of(verb, args)))
    result = CliRunner().invoke(command, args)
    code = result.exception.code if isinstance(result.exception, Failed) else result.exit_code
    written = capfd.readouterr()
    return code, result.stdout + written.out, result.stderr + written.err


@pytest.mark.certifies(3156)
@pytest.mark.parametrize(
    ("status", "code", "text"), [(DONE, 0, "It is 7.\n"), (DEAD, 1, ""), (UNSOUND, 1, "")]
)
def test_a_pipe_gets_only_an_answer_and_a_true_exit_code(status, code, text, monkeypatch, capfd):
    def follow(*options):
        pieces = [*DRAFTS, _end(status)]
        return run(monkeypatch, capfd, task.show, lambda *_: pieces, "dev", "a", "-f", *options)

    assert follow("-o", "table")[:2] == (code, text)
    found, rows, _ = follow("-o", "jsonl")
    end = json.loads(rows.splitlines()[-1])
    assert (found, end["text"], end["status"]["answer"]) == (code, text.strip(), status.answer)


@pytest.mark.parametrize(("others", "is_said"), [([DEAD], True), ([], False)])
def test_a_list_of_delayed_tasks_names_the_way_to_the_others(others, is_said, monkeypatch, capfd):
    def rows_of(verb, args):
        return others if verb == "task.ls" else []

    code, _, said = run(monkeypatch, capfd, task.ls, rows_of, "dev", "-o", "table")
    assert code == 0 and ("crewlet task ls dev --state all" in said) == is_said


@pytest.mark.certifies(3153)
def test_all_means_all(monkeypatch, capfd):
    replayed = []

    def rows_of(verb, args):
        replayed.extend(args.get("ids", ()))
        return [{"id": str(id)} for id in range(100_001)[: args.get("limit", 0)]]

    run(monkeypatch, capfd, dlq.replay, rows_of, "--all")
    assert len(replayed) == 100_001


@pytest.mark.certifies(3159)
@pytest.mark.parametrize(
    ("cron", "zone", "shift_s", "since"),
    [
        ("0 7 * * *", "UTC", 0, "07:00:00"),
        ("0 8 * * *", "Europe/Berlin", 0, "07:00:00"),
        ("0 6 * * *", "UTC", 0, "06:00:00"),
        ("50 5 * * *", "UTC", 900, "06:05:00"),
        ("50 5 * * *", "UTC", 0, None),
        ("50 8 * * *", "UTC", 900, None),
    ],
)
def test_a_restore_names_the_schedules_that_fire_again(cron, zone, shift_s, since):
    began = datetime(2027, 1, 4, 6, 0, 3, tzinfo=UTC)
    schedules = (BackedUpSchedule("dev", "invoices", cron, zone, shift_s),)
    manifest = Manifest(
        version="", node="n", created=began, began=began, logs=(), schedules=schedules
    )
    lines = list(schedules_due(manifest, began.replace(hour=9)))
    wanted = f"the schedule 'invoices' of dev has been due since 2027-01-04 {since} UTC"
    assert [line.partition(",")[0] for line in lines] == ([wanted] if since else [])
