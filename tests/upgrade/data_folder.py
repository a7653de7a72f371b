"""Builds a data folder with every kind of stored state, by running a release's own code."""

import signal
from dataclasses import dataclass

from tests.end_to_end.harness import comment, until
from tests.upgrade.deployment import Deployment, role

SEATS = ("idle", "ledger", "retry", "dead", "paused", "held", "runner", "busy")
SCHEDULE = "schedules: [{name: leap, cron: 0 9 29 2 *, text: leap day}]"
ROLES = "".join(map(role, SEATS)) + role("clock", SCHEDULE)

CONVERSATIONS = (2, 1, 2, 3, 1, 2)
"""The issue number of each comment that waits for the seat `paused`."""

LISTINGS = (("run", "ls"), ("dlq", "list"), ("schedule", "ls"), ("revision", "ls"))


@dataclass
class Built:
    """`mail`: the event ids that wait for each stopped seat, in order. `listings`: what the old
    node answered to each of LISTINGS."""

    deployment: Deployment
    mail: dict[str, list[str]]
    listings: dict[tuple[str, ...], list[dict]]


def build(folder, code, cleanup, *, killed, edits_file):
    """Run the code in `code` on a new data folder. It ends during a turn of the seat `busy`: by
    SIGKILL if `killed`, otherwise by SIGTERM, which lets the turn finish."""
    old = Deployment(folder, ROLES, code, cleanup)
    _completed_but_unacknowledged(old)
    node = old.up()
    _failed_once(old, node)
    node.send("idle", "finished")
    node.send("dead", "poison")
    _waiting_mail(node)
    _long_run(node)
    _second_revision(old, node, edits_file)
    old.wait_for("end", "idle")
    until(lambda: node.call("dlq.list"), why="the dead letter")
    until(lambda: node.call("schedule.ls")[0]["since"], why="the schedule is stored")
    stopped = ("ledger", "retry", "paused", "runner")
    mail = {seat: [row["event_id"] for row in _peek(node, seat)] for seat in stopped}
    listings = {words: node.call(".".join(words)) for words in LISTINGS}
    _end_during_a_turn(old, node, killed)
    assert {line["code"] for line in old.lines("start")} == {str(code)}
    return Built(old, mail, listings)


def _peek(node, seat):
    return node.call("inbox.peek", handle=seat)


def _pause_during_a_turn(old, node, seat, text):
    """The turn ends as usual, and the pause keeps its message from being delivered again."""
    old.block(seat)
    node.send(seat, text)
    old.wait_for("start", seat)
    node.call("seat.pause", handle=seat)
    old.unblock(seat)


def _completed_but_unacknowledged(old):
    """Only the completion ledger keeps this message from being worked a second time."""
    node = old.up(CREWLET_TEST_BUILD="1", CREWLET_FAILPOINT="after_complete_before_ack:1=kill")
    _pause_during_a_turn(old, node, "ledger", "in the ledger")
    assert node.process.wait(20) == -signal.SIGKILL


def _failed_once(old, node):
    _pause_during_a_turn(old, node, "retry", "fail")
    until(lambda: not node.call("inflight"), why="the failed message is handed back")


def _waiting_mail(node):
    node.call("seat.pause", handle="paused")
    for count, issue in enumerate(CONVERSATIONS, 1):
        payload = comment(issue, f"@octo-paused comment {count}")
        payload["comment"]["id"] = count
        assert node.post("issue_comment", payload) == 202
        until(lambda count=count: len(_peek(node, "paused")) == count, why="it is routed")
    node.call("seat.hold", handle="held")
    node.send("held", "held 1")
    node.send("held", "held 2")


def _long_run(node):
    node.send("runner", "build")
    until(lambda: [run["state"] for run in node.call("run.ls")] == ["running"], why="the run")
    node.send("runner", "behind the run")
    until(lambda: len(_peek(node, "runner")) == 1, why="the run's trigger is acknowledged")


def _second_revision(old, node, edits_file):
    """Unless the company file is edited, the seat `added` exists only in the store."""
    second = old.file if edits_file else old.folder / "second.yaml"
    second.write_text(old.file.read_text() + role("added"))
    old.cli("apply", str(second))
    until(lambda: node.call("status")[0]["revision"] == 2, why="revision 2 is in use")


def _end_during_a_turn(old, node, killed):
    old.block("busy")
    node.send("busy", "interrupted")
    old.wait_for("start", "busy")
    node.send("busy", "behind the turn")
    if killed:
        node.kill()
    else:
        node.process.terminate()
        until(lambda: node.call("status")[0]["state"] == "draining", why="the node drains")
    old.unblock("busy")
    assert node.process.wait(20) == (-signal.SIGKILL if killed else 0)
