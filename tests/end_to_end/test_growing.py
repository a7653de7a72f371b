"""A node follows the guide into a fleet. What it answered before is the right answer after."""

# ruff: noqa: F811 - an imported fixture

import re
import subprocess
import sys
from fnmatch import fnmatchcase

import pytest

from crewlet.demo import coding, relay
from tests.end_to_end import night_of_work
from tests.end_to_end.example_fleet import fleet  # noqa: F401
from tests.end_to_end.harness import Running, until
from tests.end_to_end.night_of_work import read
from tests.features.people.identity.test_rights import OF_LOGS

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(600)]

ONE = "single"
MEMBERS = (0, 1, 2)
GROW = "From one node to a fleet"

NOT_ASKED = {
    "ask": "a running turn sends a question with it",
    "retention.backed-up": "it notes a backup",
    "retention.plan": "it is refused unless a log is damaged",
    "state.read": "it carries the reads of the state logs, which are all asked",
    "task.progress": "a running turn reports with it",
    "tools.authorize": "it begins a login",
    "trace.on": "it shows only what happens from now on",
}

MAY_DIFFER = {
    # The reason, and the verbs or their fields.
    "it lists the nodes": "node.ls lease.ls */coverage/nodes history.usage/horizon/* "
    "retention.status/nodes",
    "it names the node that answers, or that has the seat": "seats/owner seat.show/owner "
    "run.show/node "
    + " ".join(f"{verb}/node" for verb in (*OF_LOGS, "status", "seat.show", "seat.waiting")),
    "it is about the asked process and its own seats": "consumer.ls tree top/* stalls.seats/* "
    "status/dashboard status/disk/free status/fleet status/pid status/url",
    "it depends on the time of the read": "*/quiet_s inbox.peek/waits_s history.spend/since "
    "history.spend/until report/until report/needs_you/since",
    "a process counts it from its start": "seats/turns seat.show/turns seat.show/last_turn",
    "each consistent read appends to the log": "retention.status/bytes retention.status/first "
    "retention.status/last retention.status/held_by",
    "an empty member may log the company's spaces and projects again": "*/position/seq",
    "a fleet's editor does not write one member's company file": "company.show/saved",
    "a backup has no workspaces, as the guide says": "workspace.ls",
}

MAY_DIFFER_IN_PART = {
    # The field, the part of its text, and the reason.
    "why/text": (r"it is .* old", "a message grows older"),
    "tools.ls/problem": (r"\S+/tools/", "the data folder is another"),
    "seats/last_turn": (r"\d\d\.\d+Z", "a new process reads it from the turn's last event"),
    "seats/state": (r"failing \(.*|idle", "each restart forgets that the last turn failed"),
}


def differences(before, after, path):
    if isinstance(before, dict) and isinstance(after, dict):
        for key in before | after:
            yield from differences(before.get(key), after.get(key), f"{path}/{key}")
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for pair in zip(before, after, strict=True):
            yield from differences(*pair, path)
    elif before != after and not is_excused(before, after, path):
        yield f"{path}: {before!r:.150} is now {after!r:.150}"


def is_excused(before, after, path):
    if path in MAY_DIFFER_IN_PART:
        part, _ = MAY_DIFFER_IN_PART[path]
        return re.sub(part, "", str(before)) == re.sub(part, "", str(after))
    patterns = " ".join(MAY_DIFFER.values()).split()
    return any(fnmatchcase(path, one) or path.startswith(f"{one}/") for one in patterns)


@pytest.mark.certifies(1780)
def test_each_member_answers_every_read_as_the_single_node_did(fleet):
    def answers(n):
        found = {verb: read(fleet.data(n), verb, arguments.get(verb, {})) for verb in verbs}
        found["names"] = [one for one in found["names"] if one["kind"] != "node"]
        return found

    verbs = sorted(set(night_of_work.offered_reads()) - set(NOT_ASKED))
    with night_of_work.running(fleet.folder) as shop:
        arguments = night_of_work.work_a_night(shop)
        before = answers(ONE)
        assert len(before["history.turns"][0]["rows"]) >= 7 and before["report"][0]["cost_usd"]
        fleet.follow_the_guide(GROW)
        fleet.settle(0)
        last = fleet.nodes[2]
        last.call("seat.move", handle="dev", node="node-1")  # a member that began empty
        until(lambda: ("dev", "node-1") in [(r["handle"], r["owner"]) for r in last.call("seats")])
        until(lambda: [one["seats"] for one in last.call("node.ls")] == [1, 1, 1], 120)

        for n in MEMBERS:
            after = answers(n)
            changed = [one for v in verbs for one in differences(before[v], after[v], v)]
            assert not changed, "\n".join([f"node-{n}", *changed])
        turn = arguments["history.turn"]["id"]
        last.call("dlq.drop", ids=[arguments["dlq.show"]["id"]])  # the night's own alarm
        for n in MEMBERS:
            for command in ("report", "spend", "turn ls", f"turn show {turn}"):
                fleet.cli(*command.split(), "--data", fleet.data(n))
            assert fleet.nodes[n].call("alarms") == []
        last.call("run.answer", **arguments["run.show"], text="yes")
        shop.wait(lambda: shop.has("dev", "two.txt"))


def restore(fleet, n):
    """Take the guide's steps up to the restore, and return what that prints."""
    fleet.cli("node", "drain", "--wait", "--data", ONE)
    fleet.cli("backup", "last", "--data", ONE)
    fleet.stop(ONE)
    return fleet.cli("restore", "last", "--data", fleet.data(n))


@pytest.mark.parametrize("first", [0, 2, None], ids=["restored", "empty", "together"])
@pytest.mark.certifies(1781)
def test_two_members_called_node_0_are_refused_and_lose_nothing(fleet, first):
    def ended():
        return [n for n in (0, 2) if fleet.nodes[n].process.poll() is not None]

    fleet.fill([ONE])
    turns = fleet.nodes[ONE].call("history.turns")[0]["rows"]
    restore(fleet, 0)
    right = fleet.file(2).read_text()
    fleet.file(2).write_text(right.replace("node-2", "node-0"))
    fleet.launch(1)
    if first is not None:
        fleet.launch(first)
        until(lambda: "broker_waits_for" in fleet.companies[first].log.read_text(), 120)
    for n in {0, 2} - {first}:
        fleet.launch(n)
    refused = until(ended, 120)[0]
    assert fleet.nodes[refused].process.returncode == 3
    advice = fleet.companies[refused].log.read_text()
    assert "already called 'node-0'" in advice and "rename the other" in advice

    fleet.stop(0, 2)
    fleet.file(2).write_text(right)
    fleet.start(0, 2)
    fleet.nodes[1].wait_until_up(180)
    assert fleet.nodes[2].call("history.turns")[0]["rows"] == turns
    fleet.check_whole(2)


@pytest.mark.certifies(1782, 1783)
def test_a_restore_under_a_new_id_warns_and_its_alarm_says_when_it_ends(fleet):
    fleet.fill([ONE])
    assert "with the id node-0" in restore(fleet, 1)
    fleet.start(1, 2, 3)
    assert "`node: {id: node-0}`" in fleet.companies[1].log.read_text()
    node = fleet.nodes[2]
    until(lambda: "gone" in [one["state"] for one in node.call("node.ls")], 120)
    assert "node-0: it has left" in fleet.cli("turn", "ls", "--data", fleet.data(2), code=4)
    (alarm,) = node.call("alarms")
    assert "node-0" in alarm["text"] and "start" not in alarm["fix"]
    assert re.search(r"no read does after \d{4}-", alarm["fix"])
    fleet.check_whole(2)

    fleet.stop(3)
    (elsewhere := fleet.folder / "elsewhere").mkdir()
    up = ("up", "--port", 0, "--node", fleet.file(3), "--data", fleet.data(3))
    advice = fleet.cli(*up, code=3, cwd=elsewhere)
    assert "no company file was given" in advice and relay.NAME not in advice


@pytest.mark.certifies(1784)
def test_a_grown_demo_does_not_repeat_its_story(fleet, monkeypatch):
    def launch(n, file=None):
        company = fleet.companies[n]
        words = ["up", "--port", "0", "--data", company.data, "--node", file or fleet.file(n)]
        with company.log.open("ab") as log:
            options = {"cwd": fleet.folder, "stdout": log, "stderr": log, "start_new_session": True}
            process = subprocess.Popen([sys.executable, "-m", "crewlet", *words], **options)
        fleet.nodes[n] = Running(company, process)
        return fleet.nodes[n]

    def wait_for(n, text):
        until(lambda: text in fleet.companies[n].log.read_text(), 120, why=text)

    def keys(n):
        return [one["key"] for one in read(fleet.data(n), "work.ls", {"state": "all"})[0]["items"]]

    monkeypatch.setattr(fleet, "launch", launch)
    fleet.companies[ONE].file.unlink()
    fleet.start(ONE)
    for end in ("#13 stays open", coding.INVITATION[0]):
        wait_for(ONE, end)
    before = keys(ONE)
    fleet.follow_the_guide(GROW)
    for n in MEMBERS:
        wait_for(n, "\ndashboard ")
        assert not (fleet.data(n) / relay.BOARD).exists()
        assert keys(n) == before
