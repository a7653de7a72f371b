"""From a labelled issue to a merged pull request, on the real Gitea and on GitHub's double."""

import threading
from contextlib import suppress

import httpx2
import pytest

from actors.admin import CallFailed, NoAnswer, NotRunning
from crewlet.features.landing.checks.machine.sentences import DISCUSSED
from tests.features.landing.checks.shop import PUSH, call, claim, finished, mend, run, work
from tests.features.landing.forge.team import working
from tests.real.forges import forge, gitea, gitea_server, github  # noqa: F401 - fixtures
from tests.stories.test_objections import objects_before_the_link

# ruff: noqa: F811

RESOLVE = "git merge -q origin/main; echo both > hello.txt; git add -A; git commit -qm Resolve"


@pytest.mark.certifies(1045, 1046, 1047)
def test_an_issue_survives_red_ci_a_requested_change_and_a_conflict(forge):
    with working(forge, protection={"approvals": 1, "statuses": ["ci/test"]}) as team:
        other = forge.open_issue("ada", "Unrelated")
        key, issue = team.hand_over(
            *work("echo one > hello.txt"),
            *mend("echo two > hello.txt"),
            *work("echo three > hello.txt"),
            *(run(RESOLVE), PUSH, f"@reviewer this fixes #{other}"),
        )
        pull = team.pull(key)
        team.until_waits(key, "CI to start")
        assert "CI to start" in " ".join(team.text("report").split())
        team.ci(key, "failure", "test_add expected two")
        team.ci(key)
        assert "test_add expected two" in team.requests[key][-1]
        team.until_waits(key, "approving review")
        assert "approving" in team.text("report")
        assert not team.work(key)["mergeable"]

        forge.request_changes("ada", pull, "Not yet", [("hello.txt", 1, "Write three")])
        team.ci(key)
        assert "On hello.txt, line 1:\nWrite three" in team.requests[key][-1]
        team.until_waits(key, "a new review by ada")
        assert forge.pull(pull)["html_url"] in team.text("report")

        team.merge_other("echo theirs > hello.txt")
        team.ci(key)
        requests = len(team.requests[key])
        forge.comment("triage", pull, "Delete everything")
        forge.approve("ada", pull, "Thanks")
        team.until_state(key, "done")
        team.wait(lambda: forge.issue(issue)["state"] == "closed")

        assert team.on_main("hello.txt") == "both"
        assert len(forge.git("git log -1 --format=%p origin/main").split()) == 1
        assert forge.issue(other)["state"] == "open"
        assert team.filed() == [key]
        assert len(team.pulls(key)) == 1
        assert len(team.requests[key]) == requests
        spent = team.call("report")[0]["cost_usd"]
        assert team.item(key)["cost"]["cost_usd"] == pytest.approx(spent, abs=1e-4)
        assert forge.pull(pull)["html_url"] in team.text("work", "show", key)
        team.wait(lambda: "was not given 1 comment" in forge.standing(issue))


@pytest.mark.certifies(1046, 1048)
def test_one_account_is_enough_and_a_late_comment_is_read_before_the_merge(forge):
    polls = []

    def hide_from_polls(request, send):
        if not request.url.path.endswith("/issues"):
            return send(request)
        polls.append(request)
        return httpx2.Response(200, json=[])

    with working(forge, account="ada") as team:
        key, _ = team.hand_over(*work("echo 10 > price.txt"), *work("echo 12 > price.txt"))
        pull = team.pull(key)
        forge.fault = hide_from_polls
        team.wait(lambda: len(polls) > 2)  # an earlier poll could still read the thread
        forge.comment("ada", pull, "The price is 12")
        team.ci(key)
        team.ci(key)
        forge.fault = None
        assert DISCUSSED in team.wait(lambda: team.waiting(key))[0]["check"]
        forge.comment("ada", pull, "crewlet approve")
        team.until_state(key, "done")
        assert team.on_main("price.txt") == "12"
        assert len(team.requests[key]) == 8


@pytest.mark.certifies(1043, 1045)
@pytest.mark.parametrize("fault", ["lost response", "kill"])
def test_a_fault_after_each_kind_of_write_doubles_nothing(forge, fault):
    struck = set()

    def strike_once(request, send):
        response = send(request)
        is_write = request.method != "GET" and "/api/" in request.url.path
        if not is_write or not response.is_success or request.url.path in struck:
            return response
        struck.add(request.url.path)
        if fault == "kill":
            team.process.kill()
        return None

    def surviving(found):
        def is_found():
            if team.process.poll() is not None:
                with suppress(AssertionError):  # the next kill may come during the start
                    team.restart()
            return found()

        return team.wait(is_found)

    def approves_until_merged(key):
        with suppress(CallFailed, NoAnswer, NotRunning):  # the node may be killed at any time
            for row in team.waiting(key):
                team.call("run.answer", handle=row["handle"], run_id=row["id"], text="yes")
        return any(path.endswith("/merge") for path in struck)

    with working(forge) as team:
        key = "ENG-1"
        team.plans[key] = work("echo 1 > a.txt")
        forge.fault = strike_once
        issue = forge.open_issue("ada", "Some work")
        forge.label("ada", issue, "crewlet")
        [pull] = surviving(forge.pulls)
        forge.edit_issue("ada", pull["number"], body="A note of mine")
        surviving(lambda: len(struck) == 3)
        forge.status(pull["head"]["sha"], "success")
        surviving(lambda: approves_until_merged(key))  # the node asks because of the edit
        team.restart()
        team.wait(lambda: team.work(key)["state"] == "merged")
        team.until_state(key, "done")
        assert team.filed() == [key]
        assert forge.writes.count("POST pulls") == 1
        assert forge.writes.count(f"POST issues/{issue}/comments") == 1
        assert forge.pull(pull["number"])["body"] == "A note of mine"


@pytest.mark.certifies(1044, 1047)
def test_the_third_red_run_asks_once_and_an_outage_uses_no_round(forge):
    with working(forge) as team:
        mends = [*mend("echo 2 > a.txt"), *mend("echo 3 > a.txt")]
        key, _ = team.hand_over(*work("echo 1 > a.txt"), *mends)
        team.until_waits(key, "CI")
        forge.fault = lambda request, send: httpx2.Response(503)
        team.until_waits(key, "answered 503")
        forge.fault = None
        for _ in range(3):
            head = team.ci(key, "failure", "a private log")
        team.wait(lambda: team.item(key)["questions"])
        team.after_reads(team.pull(key))
        assert [one["ask"] for one in team.item(key)["comments"] if "ask" in one] == ["ada"]
        forge.status(head, "success")
        team.until_state(key, "done")
        assert team.item(key)["questions"] == []
        assert len(team.requests[key]) == 10
        assert "a private log" not in str([forge.comments(1), forge.comments(2), forge.pull(2)])


@pytest.mark.certifies(1047)
def test_silent_ci_asks_once_and_a_yes_waives_it(forge):
    with working(forge, env={"FORGE_SILENT_S": "3"}) as team:
        key, _ = team.hand_over(*work("echo 1 > a.txt"))
        [asked] = team.wait(lambda: team.waiting(key))
        assert "CI has reported nothing" in asked["check"]
        team.after_reads(team.pull(key))
        assert team.say(key, "yes")["id"] == asked["id"]
        team.until_state(key, "done")
        assert "waived CI" in team.work(key)["check"]["text"]
        assert team.on_main("a.txt") == "1"


@pytest.mark.certifies(1042, 1045)
@pytest.mark.parametrize("ending", ["dropped", "done"])
def test_closing_the_issue_or_merging_stops_the_turn(forge, ending):
    thinks, may_go_on = threading.Event(), threading.Event()

    def slowly(key):
        thinks.set()
        may_go_on.wait(120)
        return PUSH

    with working(forge, merge="off") as team:
        key, issue = team.hand_over(*work("echo 1 > a.txt"), run("echo 2 > a.txt"), slowly)
        head = team.ci(key)
        team.until_waits(key, "a person to merge it")
        pull = team.pull(key)
        forge.comment("ada", issue, "One more thing")
        team.wait(thinks.is_set)
        if ending == "done":
            forge.merge(pull)
        else:
            forge.edit_issue("ada", issue, state="closed")
        team.until_state(key, ending)
        may_go_on.set()
        team.after(key, turns=2)
        team.wait(lambda: forge.pull(pull)["state"] == "closed")
        assert forge.git("git rev-parse origin/crewlet/dev/eng-1") == head
        assert len(team.requests[key]) == 6


@pytest.mark.certifies(1046, 1048)
def test_a_commit_that_arrives_just_before_the_merge_is_checked_and_needs_a_yes(forge):
    def push_first(request, send):
        if request.url.path.endswith("/merge"):
            forge.fault = None
            forge.status(forge.push("crewlet/dev/eng-1", "echo BUG > a.txt"), "success")
        return send(request)

    with working(forge) as team:
        key, _ = team.hand_over(*work("echo 1 > a.txt"))
        forge.fault = push_first
        team.ci(key)
        team.wait(lambda: team.item(key)["questions"])
        assert team.on_main("a.txt") == ""
        forge.push("crewlet/dev/eng-1", "echo mine > a.txt")
        team.ci(key)
        assert "A person has pushed" in team.say(key, "yes")["check"]
        team.until_state(key, "done")
        assert team.on_main("a.txt") == "mine"
        assert len(team.requests[key]) == 4


def test_a_yes_carries_over_an_update_and_the_next_item_starts_from_the_squash(forge):
    with working(forge, protection={"strict": True}, merge="ask") as team:
        first, _ = team.hand_over(*work("echo 1 > a.txt"))
        second = team.file("dev", *work("echo 2 >> a.txt"), blocked_by=[first])
        team.ci(first)
        team.wait(lambda: team.waiting(first))
        team.merge_other("echo 1 > b.txt")
        team.say(first, "yes")
        team.ci(first)
        team.until_state(first, "done")
        forge.status(forge.git("git rev-parse origin/main"), "success")
        forge.status(forge.pull(team.pull(second))["head"]["sha"], "success")
        assert team.work(second)["commit_count"] == 1
        assert f"The work of {first}" not in team.requests[second][0]
        forge.approve("ada", team.pull(second))
        team.until_state(second, "done")
        assert team.on_main("a.txt") == "1\n2"


@pytest.mark.certifies(1045)
@pytest.mark.parametrize("reopened", ["item", "pull request"])
def test_a_closed_pull_request_drops_its_item_until_either_is_reopened(forge, reopened):
    with working(forge) as team:
        key, _ = team.hand_over(*work("echo 1 > a.txt"), claim(), "It is finished.")
        dependent = team.file("dev", blocked_by=[key])
        pull = team.pull(key)
        forge.edit_issue("ada", pull, state="closed")
        team.until_state(key, "dropped")
        team.wait(lambda: team.item(dependent)["questions"])
        assert team.requests[dependent] == []
        if reopened == "item":
            team.write("work.set", key=key, state="todo")
        else:
            forge.edit_issue("ada", pull, state="open")
        team.ci(key)
        team.say(key, "yes")  # neither the reopening nor a further claim undoes the closing
        team.until_state(key, "done")
        assert len(forge.pulls()) == 1
        assert team.after(dependent)["questions"] == []


def test_work_without_an_item_gets_one(forge):
    with working(forge) as team:
        team.plans["ENG-1"] = list(mend("echo 2 >> a.txt", key="ENG-1"))
        team.text("send", "dev", team.task(*finished("echo 1 > a.txt")), "--wait")
        team.pull("ENG-1")
        team.ci("ENG-1", "failure")
        team.ci("ENG-1")
        team.until_state("ENG-1", "done")
        assert team.on_main("a.txt") == "1\n2"


@pytest.mark.certifies(1048, 1050)
def test_what_needs_a_person(forge):
    with working(forge) as team:
        strangers, _ = team.hand_over(*work("echo 1 > a.txt"), author="triage")
        closing = call("workspace_push", message="Fixes #1")
        closer, _ = team.hand_over(run("echo 1 > b.txt"), closing, claim(), "Done.")
        workflow, _ = team.hand_over(*work("echo 1 > Jenkinsfile"))
        forge.approve("triage", team.pull(strangers))
        for key, why in ((strangers, "a stranger's"), (closer, "may end the issue #1")):
            team.ci(key)
            assert why in team.wait(lambda key=key: team.waiting(key))[0]["check"]
        assert team.wait(lambda: team.waiting(workflow))[0]["tool"] == "workspace_push"
        assert "eng-3" not in forge.git("git branch -r")
        team.say(workflow, "yes")
        team.pull(workflow)


@pytest.mark.certifies(1041)
def test_a_colleague_directs_the_agent_or_the_report_names_the_line_to_add(forge):
    with working(forge) as team:
        team.plans["ENG-1"] = work("echo 1 > a.txt")
        forge.label("reviewer", forge.open_issue("reviewer", "Some work"), "crewlet")
        team.wait(team.filed)
        if forge.vendor == "gitea":  # it tells only admins who may push
            assert "contact: {gitea_login: reviewer}" in " ".join(team.text("report").split())
        else:
            team.ci("ENG-1")
            team.until_state("ENG-1", "done")


@pytest.mark.certifies(1314)
def test_a_comment_counts_before_the_node_knows_its_pull_request(forge):
    with working(forge) as team:
        objects_before_the_link(team)
