"""A row names a real loss and its cause, and shows what a yes would allow."""

import json
from asyncio import sleep

import msgspec
import pytest

from crewlet import Client
from crewlet.agents.models.scripted import Step
from crewlet.features.approvals import wording
from crewlet.features.supervision.report import text
from crewlet.features.supervision.report.results import CompanyReport
from tests.features.landing.checks import shop as work
from tests.features.landing.checks.embedded import embedded
from tests.features.supervision.board.team import in_team
from tests.features.supervision.report.test_unfinished import unfinished

AUTO = {"check": "sh check.sh", "merge": "auto"}


def printed(shop):
    return " ".join(shop.text("report").split())


@pytest.mark.real
@pytest.mark.certifies(2291)
def test_a_failed_commit_that_is_reverted_leaves_the_row():
    with embedded({"dev": AUTO}) as shop:
        client = Client(shop.data)
        job = shop.task(*work.finished("echo BUG > a.txt"))
        client.request("dev", job, conversation="c", check=False)
        assert unfinished(shop) == ["check_failed"]
        shop.plans[job] = work.unclaimed("rm a.txt")
        client.request("dev", "Take it back.", conversation="c")
        assert unfinished(shop) == []


@pytest.mark.real
@pytest.mark.certifies(2291)
def test_a_scratch_file_of_a_seat_that_may_not_push_gets_no_row():
    with embedded({"dev": {"push": []}}) as shop:
        Client(shop.data).request("dev", shop.task(work.run("echo a > scratch.txt")))
        assert unfinished(shop) == []


@pytest.mark.real
@pytest.mark.certifies(2291)
def test_a_row_names_the_files_that_were_left():
    with embedded({"dev": {}}) as shop:
        job = shop.task(work.run("touch junit.xml 'a b.txt'; rm hello.txt"))
        Client(shop.data).request("dev", job)
        assert "3 changed files (hello.txt, a b.txt, junit.xml)" in printed(shop)


@pytest.mark.real
@pytest.mark.certifies(2290)
def test_a_refused_merge_shows_its_cause_and_remedy_first():
    with embedded({"dev": AUTO}) as shop:
        shop.git("dev", "echo mine >> hello.txt")
        key = shop.file("dev", *work.work("echo theirs > hello.txt"))
        shop.wait(lambda: shop.waiting(key))
        row = printed(shop).partition("Some work: ")[2]
        assert row.startswith("Not merged")
        assert "hello.txt" in row.partition("Files:")[0]
        assert "Commit or stash hello.txt" in row


@pytest.mark.parametrize(
    "call",
    [
        {"body": "Dear all. " * 26, "subject": "Prices", "to": "all@example.org"},
        pytest.param(
            {"mail": {"body": "`é` " * 3500, "subject": "Prices", "to": ["all@example.org"]}},
            marks=pytest.mark.slow,
        ),
        pytest.param(
            {"ids": list(range(3000)), "subject": "Prices", "to": "all@example.org"},
            marks=pytest.mark.slow,
        ),
    ],
    ids=["text", "nested", "list"],
)
@pytest.mark.certifies(2290)
def test_each_argument_of_a_long_call_shows_beside_the_command_that_approves(call):
    async def test(team):
        await team.new(assignee="dev")
        await sleep(5)
        (run,) = await team.first.node.parts.runs.all()
        (report,) = await team.first.ask("report")
        shown = [
            text.notice(msgspec.convert(report, CompanyReport)),
            wording.fitted(wording.notice(run, run.request, in_conversation=False)),
            wording.notice(run, run.request, in_conversation=True),
        ]
        for one in shown:
            assert '"subject": "Prices"' in one
            assert "all@example.org" in one
        assert "more]" in shown[0]
        assert json.loads(run.request.arguments) == call

    in_team(test, lambda team, request: Step("deploy", call))
