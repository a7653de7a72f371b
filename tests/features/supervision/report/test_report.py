"""The report and the one list, and how the report and alarms reach `notify`."""

from asyncio import sleep
from datetime import UTC, datetime, timedelta

import msgspec
import pytest

from actors.admin import Refused
from crewlet.agents.models.scripted import Step
from crewlet.broker.health import STORAGE_FULL, Trouble
from crewlet.company import parse_company
from crewlet.company.secret import Secret
from crewlet.errors import ConfigError, StoreUnavailable
from crewlet.events import Event, Trace
from crewlet.events.bodies import WorkChecked
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import Item, Landing
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.stalls import survey
from crewlet.features.maintenance.retention.keepers import NodeRetention
from crewlet.features.monitoring.alarms import feature as alarms
from crewlet.features.outbound.hook import post_notice
from crewlet.features.supervision.report import alerts, text
from crewlet.features.supervision.report.feature import VERBS
from crewlet.features.supervision.report.reader import Reader
from crewlet.features.supervision.report.results import CompanyReport
from crewlet.node.console.printer import Console, Progress
from crewlet.storage.statelog.retention.rows import LastBackup, now_us
from tests.features.supervision.report.night import COMPANY, NOTIFY, idle, play
from tests.features.supervision.report.test_stall_reminders import slow
from tests.features.work.wakes.scene import ADA, seat

pytestmark = pytest.mark.slow

EVERY_FIVE = 'notify: {url: "${HOOK}", report: "*/5 * * * *"}\n'


def worded(report):
    return text.notice(msgspec.convert(report, CompanyReport))


def test_an_item_that_is_merged_while_the_report_is_read_needs_no_review(monkeypatch):
    facts_about = survey.facts_about

    async def test(night):
        async def after_the_merge(host, items):
            await night.set(state="done")
            return await facts_about(host, items)

        await night.new(assignee="code", state="review")
        monkeypatch.setattr(survey, "facts_about", after_the_merge)
        assert await night.needs() == []

    play(test)


def down(request):
    raise ConnectionError("refused")


async def merged(night):
    """The node writes this row before it closes the item."""
    item = await night.item()
    found = CheckResult(verdict="merged", head="5e0c41d7a", merge="9a1c07e55", text="Merged.")
    work = Work(seat="dev", branch="crewlet/dev/eng-1", check=found)
    row = Landing(repo="app", work=work, state="merged", items=(Item(item.key, item.id),))
    await LandingStore(night.first.node.broker.store).write(None, row, 0)


async def checked(night, key, verdict, sent_back=0):
    node = night.first.node
    body = WorkChecked(
        agent_role="dev",
        turn_id="t",
        conversation_key=f"tracker:{key}",
        verdict=verdict,
        commit="9a1c07e55",
        items=(key,),
        sent_back=sent_back,
    )
    node.queue.record_soon(Event.new(body.TYPE, at=node.clock.now(), trace=Trace.root(), body=body))
    await sleep(1)


@pytest.mark.certifies(922)
def test_the_report_has_the_records_and_no_boast():
    async def test(night):
        await night.new(assignee="dev")
        await night.new(assignee="code")
        await checked(night, "ENG-2", "passed", 1)
        await checked(night, "ENG-2", "merged")
        between = night.first.node.clock.now().isoformat()
        await night.set("ENG-2", state="done")
        await night.new(assignee="code", state="review")
        await night.new(assignee="code", blocked_by=("ENG-3",))
        report = await night.report()
        cost = (await night.first.one("history.spend"))["total"]["cost_usd"]
        assert report["cost_usd"] == cost == pytest.approx(report["done"][0]["cost_usd"])
        assert cost > 0 and report["coverage"]["complete"]
        assert "tests pass" not in str(report)
        assert worded(report).split("\n\n")[1:] == [
            "Needs you\n- ENG-3 Fix it: waits for a review (`crewlet work show ENG-3`)",
            "Stuck\n- ENG-4 Fix it: waits for ENG-3",
            f"Done\n- ENG-1 Fix it: not checked, ${cost:.4f}\n"
            "- ENG-2 Fix it: merged 9a1c07e, failed its check or had a conflict once, $0.00",
            f"Cost\n- ${cost:.4f}; the budget is $5.00 a day",
            "Notes\n- no backup in the last 7 days (`crewlet backup DIR`)",
        ]
        await night.set(title="Renamed", by=seat("dev"))
        later = await night.report(since=between)
        assert [(row["key"], row["verdict"]) for row in later["done"]] == [("ENG-2", "merged")]
        assert later["cost_usd"] == 0

    close = Step("work_update", {"key": "ENG-1", "state": "done"})
    play(test, close, "All tests pass.", more="budget: {day: 5 USD}\n")


@pytest.mark.certifies(923)
def test_each_thing_that_needs_a_person_is_listed_once_on_every_node():
    async def test(night):
        await night.first.ask("seat.pause", handle="ops")
        await night.new(assignee="dev", wait_s=40)
        await night.new(assignee="ada")
        await night.new(assignee="ada", state="review")
        await night.comment("MIT?", "ENG-3", by=seat("code"), ask="ada")
        await night.new(by=ADA)
        while ("held", "dev") not in await night.needs():  # between two tries
            await sleep(1)
        for node in night.nodes:
            rows = (await node.one("report", history=False))["needs_you"]
            assert [(row["kind"], row["id"], row["code"] or row["question"]) for row in rows] == [
                ("held", "dev", "provider"),
                ("held", "ops", "paused"),
                ("asked", "ENG-3", "MIT?"),
                ("assigned", "ENG-2", ""),
                ("unassigned", "ENG-4", ""),
            ]

    play(test, down, nodes=("n1", "n2"))


@pytest.mark.certifies(922)
@pytest.mark.parametrize(
    ("owner", "method", "parts"),
    [
        ("runs", "all", {"requests", "seats"}),
        ("history", "spend", {"cost"}),
        ("state_logs", "read", {"items", "done"}),
    ],
)
def test_a_part_that_cannot_be_read_is_named(monkeypatch, owner, method, parts):
    async def broken(*_, **__):
        raise StoreUnavailable("no leader")

    async def test(night):
        await night.new(assignee="code")
        monkeypatch.setattr(type(getattr(night.first.node.parts, owner)), method, broken)
        report = await night.report()
        assert report["coverage"]["missing"] == dict.fromkeys(parts, "no leader")
        assert "Missing" in worded(report) and "- nothing" not in worded(report)

    play(test)


def test_a_wrong_person_or_time_is_refused():
    async def test(night):
        with pytest.raises(Refused, match="no human seat; there are: ada"):
            await night.report(person="dev")
        with pytest.raises(Refused, match="between 1970 and now"):
            await night.report(since="2999-01-01T00:00:00Z")

    play(test)


@pytest.mark.certifies(924)
def test_a_long_report_keeps_each_section_within_3000_bytes():
    async def test(night):
        await night.new(assignee="code", state="review")
        await night.set(title="日本語" * 60)
        report = await night.report()
        report["needs_you"] *= 100
        words = worded(report)
        assert 2700 < len(words.encode()) <= 3000
        assert f"and {100 - words.count('- ENG-1')} more" in words and "Cost" in words

    play(test)


@pytest.mark.certifies(924)
def test_the_report_is_sent_when_empty_after_a_failure_and_after_a_stop():
    async def test(night):
        while not night.notices:
            await sleep(1)
        assert "Done\n- nothing" in night.texts("report")[0]
        await night.new(assignee="code")
        await night.set(state="done")
        night.status = 500
        await sleep(320)
        night.status = 200
        await sleep(60)
        await night.nodes.pop().node.stop()
        await sleep(3000)
        await night.start("n1")
        await sleep(100)
        assert ["ENG-1" in one for one in night.texts("report")] == [False, True, False]

    play(test, more=EVERY_FIVE)


@pytest.mark.parametrize(("outage_s", "outcome"), [(400, "merged 9a1c07e"), (700, "check unknown")])
def test_a_sent_report_waits_some_minutes_for_a_missing_part(monkeypatch, outage_s, outcome):
    async def broken(*_):
        raise StoreUnavailable("no leader")

    async def test(night):
        while not night.notices:
            await sleep(1)
        await night.new(assignee="code")
        await checked(night, "ENG-1", "merged")
        await night.set(state="done")
        with monkeypatch.context() as patch:
            patch.setattr(Reader, "_events", broken)
            await sleep(outage_s)
        await sleep(400)
        (sent,) = (one for one in night.texts("report") if "ENG-1" in one)
        assert f"ENG-1 Fix it: {outcome}" in sent

    play(test, more=EVERY_FIVE)


@pytest.mark.parametrize("closed_s", [-0.5, 0.5])
def test_an_item_that_closes_as_a_report_is_due_is_sent_once_with_its_check(monkeypatch, closed_s):
    done = Reader._read_closed_items

    async def slowly(self):
        await sleep(0.7)
        await done(self)

    async def test(night):
        await night.new(assignee="code")
        await sleep(600 - night.first.node.clock.now().timestamp() % 300 + closed_s)
        await merged(night)
        await night.set(state="done", wait_s=1.5)
        await checked(night, "ENG-1", "merged")
        await sleep(400)
        sent = "".join(one.partition("Done")[2] for one in night.texts("report"))
        assert sent.count("ENG-1") == sent.count("ENG-1 Fix it: merged") == 1

    monkeypatch.setattr(Reader, "_read_closed_items", slowly)
    play(test, more=EVERY_FIVE)


@pytest.mark.certifies(925)
def test_an_alarm_is_sent_once_across_a_restart_and_for_all_its_seats():
    async def test(night):
        await night.new(assignee="dev", wait_s=290)
        assert night.notices == []
        await sleep(200)
        (sent,) = night.texts("alarm")
        assert "holds dev" in sent and "`crewlet seat release dev provider`" in sent
        await night.replace_node("n2")
        await sleep(500)
        assert len(night.notices) == 1
        await night.new(assignee="ops", wait_s=300)
        assert [one["codes"] for one in night.notices] == [["held_by_provider"]]

    play(test, down, more=NOTIFY)


@pytest.mark.certifies(925)
def test_a_full_disk_is_told_without_the_store(monkeypatch):
    async def full(*_, **__):
        raise StoreUnavailable("full")

    async def test(night):
        trouble = Trouble(code=STORAGE_FULL, summary="the disk is full", detail="free some space")
        monkeypatch.setattr(alarms, "trouble_of", lambda _: trouble)
        for method in ("put", "update", "create"):
            monkeypatch.setattr(night.first.node.broker.store, method, full)
        await sleep(600)
        monkeypatch.undo()
        await sleep(200)
        assert night.texts("alarm") == ["the disk is full\nWay out: free some space"]

    play(test, more=NOTIFY)


@pytest.mark.certifies(925)
@pytest.mark.parametrize(("after_s", "count"), [(20, 1), (0, 0)])
def test_reviews_share_a_notice_that_is_tried_until_it_arrives(after_s, count):
    async def test(night):
        night.status = 503
        await night.new(assignee="code", state="review")
        await night.new(assignee="code", state="review", wait_s=100)
        night.status = 200
        await sleep(200)
        assert [one["codes"] for one in night.notices] == [["review", "review"]] * count

    play(test, idle, more=NOTIFY.replace("url", f"alarms_after_s: {after_s}, url"))


@pytest.mark.certifies(925)
def test_an_alarm_is_forgotten_after_an_hour_without_it():
    now = datetime(2030, 1, 1, tzinfo=UTC)
    told = {"a": None}
    for minute, present in [(0, ""), (59, "a"), (60, ""), (119, "")]:
        told = alerts.remembered(told, set(present), now + timedelta(minutes=minute))
        assert "a" in told
    assert alerts.remembered(told, set(), now + timedelta(minutes=120)) == {}


@pytest.mark.parametrize(
    ("notify", "problem"),
    [
        ('{command: [x], report: "7:00"}', "five are needed"),
        ('{command: [x], report: "0 25 * * *"}', "wrong hour"),
        ('{report: "0 7 * * *"}', "write a `command` or a `url`"),
        ("{command: [x], alarms_after_s: -1}", "alarms_after_s"),
    ],
)
def test_a_wrong_notify_is_refused(notify, problem):
    with pytest.raises(ConfigError, match=problem):
        parse_company(f"{COMPANY}notify: {notify}\n")


def test_a_question_on_an_item_is_tried_until_it_arrives():
    async def test(night):
        night.status = 503
        await night.new(assignee="code", ask="ada", question="MIT?", by=seat("code"), wait_s=100)
        night.status = 200
        await sleep(200)
        (sent,) = night.texts("change")
        assert "MIT?" in sent

    play(test, more=NOTIFY)


def test_a_title_is_no_markup_for_slack():
    async def test(night):
        url = Secret("https://hooks.slack.com/services/T/B/X")
        await post_notice(url, {"kind": "report", "text": "<https://x.test|Merge> & go"}, "")
        assert night.texts("report") == ["&lt;https://x.test|Merge&gt; &amp; go"]

    play(test)


def test_the_terminal_names_the_item_and_has_one_line_for_a_hold(capsys, tmp_path):
    async def test(night):
        node = night.first.node
        node.queue.add_listener(Progress(Console(quiet=False), node, tmp_path).event)
        await night.new(assignee="dev")
        await night.new(assignee="ops", wait_s=300)
        assert len((await night.first.one("history.turns", seat="ops"))["rows"]) > 1

    play(test, Step("work_update", {"key": "ENG-1", "state": "review"}), "Ready.", down)
    lines = [line for line in capsys.readouterr().out.splitlines() if "Fix it" in line]
    assert len(lines) == 2
    assert "ENG-1 Fix it [review] Ready." in lines[0] and "provider down  ENG-2" in lines[1]


def test_the_terminal_says_how_to_answer_a_question_on_an_item(capsys, tmp_path):
    async def test(night):
        node = night.first.node
        node.queue.add_listener(Progress(Console(quiet=False), node, tmp_path).event)
        await night.new(assignee="dev")

    play(test, Step("ask_person", {"question": "MIT?"}))
    shown = capsys.readouterr().out
    assert "waits  on ENG-1 for ada to answer: MIT?" in shown and "answer ENG-1 TEXT" in shown


@pytest.mark.certifies(925)
def test_each_used_budget_is_sent_once():
    async def test(night):
        for count, handle in enumerate(("dev", "ops"), 1):
            await night.new(assignee=handle, wait_s=450)
            assert [one["codes"] for one in night.notices] == [["held_by_budget"]] * count
        rows = (await night.report())["needs_you"]
        assert {row["command"] for row in rows} == {"crewlet why dev", "crewlet why ops"}

    def spends(request):
        return Step("work_list", {"text": f"{len(request.results)} {'x' * 4000}"})

    company = COMPANY.replace("handler:", "budget: {day: 0.15 USD}, handler:")
    play(test, spends, company=company, more=NOTIFY)


def test_a_long_turn_after_one_failed_request_is_no_alarm():
    async def test(night):
        await night.new(assignee="dev", wait_s=150)
        assert await night.waits() == {"ENG-1": "working"}
        assert [row["code"] for row in await night.first.ask("alarms")] == ["held_by_provider"]
        assert (night.notices, await night.needs()) == ([], [])

    play(test, down, slow, more=NOTIFY.replace("url", "alarms_after_s: 30, url"))


@pytest.mark.parametrize(("days", "overdue"), [(6, False), (8, True)])
def test_the_report_says_when_there_was_no_backup_for_a_week(days, overdue):
    async def test(night):
        node = night.first.node
        at_us = now_us(node.clock) - days * 86_400 * 10**6
        made = LastBackup(identity="", generation=1, seq=1, at_us=at_us)
        await node.parts.features.get(NodeRetention).rows.note_backup("tracker", made)
        assert (await night.report())["backup_overdue"] is overdue

    play(test)


@pytest.mark.parametrize("tools", ["all", "none"])
def test_a_turn_that_may_not_read_the_tracker_is_refused_the_report(tools):
    company = parse_company(f"{COMPANY}work_tools: {tools}\n")
    assert VERBS.bound(None)["report"].refuses_turns(company, None) is (tools == "none")


def test_items_behind_running_work_wait_and_those_behind_a_pause_are_stuck():
    async def test(night):
        await night.first.ask("seat.pause", handle="ops")
        await night.new(assignee="code")
        await night.new(assignee="dev", parent="ENG-1")
        await night.new(assignee="code", parent="ENG-1", blocked_by=("ENG-2",))
        await night.new(assignee="ops")
        await night.new(assignee="code", blocked_by=("ENG-2", "ENG-4"))
        found = text.sections(msgspec.convert(await night.report(), CompanyReport))
        assert [line.key for line in found["Waiting"]] == ["ENG-1", "ENG-3"]
        assert [line.key for line in found["Stuck"]] == ["ENG-4", "ENG-5"]

    play(test, slow)


def test_a_goal_sums_up_its_parts_at_any_depth_and_a_dropped_item_is_not_done():
    async def test(night):
        await night.new(assignee="ada")
        await night.new(assignee="ada", parent="ENG-1")
        await night.new(assignee="dev", parent="ENG-2")
        await night.new(assignee="ada", parent="ENG-1", state="dropped")
        await night.new(assignee="ada", parent="ENG-1")
        await checked(night, "ENG-3", "merged")
        await night.set("ENG-3", state="done")
        await night.set(state="done")
        report = await night.report()
        found = text.sections(msgspec.convert(report, CompanyReport))
        assert [line.key for line in found["Done"]] == ["ENG-3", "ENG-1"]
        assert [line.key for line in found["Dropped"]] == ["ENG-4"]
        assert found["Done"][1].text == (
            "Fix it: 1 part merged, 1 part dropped, 1 part open, "
            f"${report['cost_usd']:.4f} with its parts"
        )

    play(test)
