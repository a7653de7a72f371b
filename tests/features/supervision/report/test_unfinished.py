"""The row of a seat's unfinished tasks: how long it lasts, what it names, and its notice."""

import asyncio
from asyncio import sleep
from datetime import timedelta
from unittest.mock import patch

import msgspec
import pytest

from crewlet import AsyncClient, Client
from crewlet.agents.models.scripted import Step
from crewlet.errors import StoreUnavailable, TaskFailed
from crewlet.features.supervision.report import results, text
from crewlet.framework.unfinished import UnfinishedStore
from crewlet.turn import Abandon
from tests.features.landing.checks import shop as work
from tests.features.landing.checks.embedded import embedded
from tests.features.supervision.report import night
from tests.features.supervision.report.desk import FILTERED, WRITE, following, play

MISSING = Step("work_get", {"key": "ENG-99"})
CODE = {"handler": None}
SOON = {"notify": {"url": "${HOOK}", "alarms_after_s": 10}}


async def printed(desk):
    (report,) = await desk.ask("report")
    return text.sections(msgspec.convert(report, results.CompanyReport))["Needs you"]


@pytest.mark.certifies(1961)
@pytest.mark.parametrize("fires", [12, pytest.param(1000, marks=pytest.mark.long)])
def test_failed_fires_get_one_row_and_one_notice(fires):
    async def test(desk):
        for _ in range(fires):
            await desk.schedule()
            await sleep(3)
        (row,) = await desk.rows()
        assert row["text"].startswith(
            f"{fires:,} tasks ended badly; the newest: a task of the schedule poll"
        )
        (notice,) = desk.notices
        assert "a task of the schedule poll was given up" in notice["text"]
        assert await desk.ask("alarms") == []

        await desk.send()
        await sleep(30)
        assert len(await desk.rows()) == 1
        assert ["a task from ada" in one["text"] for one in desk.notices] == [False, True]
        assert (await printed(desk))[1].text.startswith("also a task of the schedule poll")

    play(test, following(FILTERED), top=SOON)


@pytest.mark.slow
def test_the_printed_report_has_one_line_for_a_seats_many_dead_letters():
    async def test(desk):
        for _ in range(5):
            await desk.schedule()
            await sleep(3)
        (line,) = await printed(desk)
        assert line.text.startswith("5 messages failed")
        assert len(await desk.rows()) == 5

    play(test, following(MISSING))


@pytest.mark.slow
@pytest.mark.certifies(1961)
def test_a_row_lasts_a_day_or_the_period():
    async def test(desk):
        began = desk.clock.now()
        await desk.send()
        await sleep(60)
        assert await desk.rows(since=desk.clock.now())
        await desk.node.stop()
        await sleep(timedelta(days=1).total_seconds())
        await desk.start()
        assert not await desk.rows()
        assert await desk.rows(since=began)

    play(test, following(FILTERED))


@pytest.mark.slow
@pytest.mark.certifies(1961)
def test_a_row_is_there_while_its_node_is_down():
    async def test(scene):
        await scene.first.node.send("dev", "Look.")
        await sleep(10)
        owner = scene.first.node.fleet.owner_of("dev")
        scene.nodes.sort(key=lambda one: one.node.node_id == owner)
        await scene.nodes.pop().node.stop()
        for history in (False, True):
            assert ("alarm", "unfinished-dev") in await scene.needs(history=history)

    night.play(test, following(WRITE, MISSING), nodes=("n1", "n2"))


@pytest.mark.slow
@pytest.mark.certifies(1961)
@pytest.mark.parametrize(
    ("script", "dev"), [(following("Done."), {}), (lambda turn: Abandon("no such order"), CODE)]
)
def test_a_success_and_a_chosen_abandon_stay_quiet(script, dev):
    async def test(desk):
        for way in (desk.schedule, desk.slack, desk.webhook, desk.send, desk.colleague):
            await way()
        await sleep(600)
        assert (await desk.rows(), desk.notices) == ([], [])
        assert desk.posts == ([] if dev else ["Done."])

    play(test, script, dev=dev, top=SOON)


@pytest.mark.slow
@pytest.mark.certifies(1960)
@pytest.mark.parametrize(
    "step",
    [Step("a2a_ask", {"handle": "ops", "brief": "Why?"}), Step("ask_person", {"question": "Why?"})],
)
def test_a_later_turn_of_a_task_names_its_schedule(step):
    async def test(desk):
        await desk.schedule()
        await sleep(100)
        (row,) = await desk.rows()
        assert row["text"].startswith("a task of the schedule poll was given up")

    play(test, following(step, FILTERED), top={"approvals": {"expire_s": 30}})


@pytest.mark.slow
@pytest.mark.certifies(1960)
def test_a_mention_on_anothers_item_has_a_row_because_no_chase_follows_it():
    async def test(desk):
        await desk.item(assignee="ada")
        comment = {"key": "ENG-1", "text": "@dev why?"}
        await desk.ask("state.write", verb="work.comment", args=comment)
        await sleep(30)
        (row,) = await desk.rows()
        assert "ENG-1 was given up" in row["text"]

    play(test, following(FILTERED))


@pytest.mark.slow
def test_an_outage_of_the_store_delays_the_row_and_repeats_no_turn():
    async def test(desk):
        with patch.object(UnfinishedStore, "add", side_effect=StoreUnavailable("down")):
            await desk.send()
            await sleep(20)
        await sleep(60)
        assert [row["count"] for row in await desk.rows()] == [1]
        assert len(desk.model.requests) == 1

    play(test, following(FILTERED))


def unfinished(shop):
    rows = shop.call("report", history=False)[0]["needs_you"]
    return [task["how"] for row in rows for task in row.get("tasks", ())]


@pytest.mark.real
@pytest.mark.certifies(1963, 1965)
def test_work_that_fails_its_check_is_a_failed_task_and_mended_work_leaves_the_row():
    with embedded({"dev": {"check": "sh check.sh", "merge": "auto"}}) as shop:
        client = Client(shop.data)
        job = shop.task(*work.finished("echo BUG > a.txt"))
        call = {"handle": "dev", "text": job, "conversation": "c", "id": "first"}
        assert (answer := client.request(**call, check=False))
        status = client.status("dev", "first")
        assert (status.state, status.outcome, status.answer) == ("failed", "check_failed", answer)
        assert unfinished(shop) == ["check_failed"]
        for request in (
            lambda: client.request(**call),
            lambda: asyncio.run(AsyncClient(shop.data).request(**call)),
            lambda: shop.on_node(shop.node.request(**call)),
        ):
            with pytest.raises(TaskFailed, match=r"check\.sh") as raised:
                request()
            assert (raised.value.outcome, raised.value.answer) == ("check_failed", answer)
        assert "crewlet turn show turn-" in shop.text("todo")

        shop.plans[job] = work.finished("echo good > a.txt")
        assert client.request("dev", "Mend it.", conversation="c", check=True) == "Finished."
        assert unfinished(shop) == []


@pytest.mark.real
@pytest.mark.certifies(1965)
def test_a_later_push_ends_the_row_of_unpushed_work():
    with embedded({"dev": {}}) as shop:
        client = Client(shop.data)
        job = shop.task(work.run("echo a > a.txt"))
        for words in (job, "Is it done?"):
            client.request("dev", words, conversation="c")
            assert unfinished(shop) == ["unpushed"]
        shop.plans[job] = [work.PUSH]
        client.request("dev", "Push it.", conversation="c")
        assert unfinished(shop) == []


@pytest.mark.real
@pytest.mark.certifies(1960)
def test_a_check_that_fails_after_the_turn_has_a_row():
    with embedded({"dev": {"check": "sh check.sh", "merge": "ask"}}) as shop:
        job = shop.task(*work.finished("echo a > a.txt"))
        Client(shop.data).request("dev", job, sender="shop", check=True)
        (request,) = shop.wait(lambda: shop.call("todo"))
        shop.commit("dev", "echo BUG > base.txt")
        shop.call("run.answer", handle="dev", run_id=request["id"], text="yes")
        assert shop.wait(lambda: unfinished(shop), 60) == ["check_failed"]
        assert "a task from shop failed its check" in shop.text("report")
