"""What people do on the forge while no node reads it for weeks."""

from asyncio import gather, sleep
from unittest.mock import AsyncMock

import httpx2
import pytest
from structlog.testing import capture_logs

from crewlet.company import parse_company
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.landing.forge.intake.reading import Intake
from crewlet.features.landing.forge.links import LINKS
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.landing.polling.failures import ThreadFailures
from tests.features.landing.forge.scene import COMPANY, TOKENS, played
from tests.features.landing.forge.test_following import submit
from tests.features.work.wakes.scene import ADA

DAY = 86_400
STOP = "Do not merge this. It breaks billing."


async def cursors(scene):
    return await scene.host.store.list(LINKS, "cursor.")


async def stop(scene, *, keep_cursor=True):
    """Without the cursor, the store is as 0.9.0 leaves it after a month."""
    for one in () if keep_cursor else await cursors(scene):
        await scene.host.store.delete(LINKS, one.key)
    await scene.stack.aclose()
    scene.nodes.clear()


async def start(scene, after_days):
    await sleep(after_days * DAY)
    await scene.start("n1", settle=False)
    await scene.polled()


async def said(scene, key="ENG-1"):
    return [text for by, text in await scene.said(key) if by == "ada"]


async def catch_up(scene, number):
    forges = Forges(scene.host)
    async with forges.of("dev") as forge:
        await Intake(forges, forge).catch_up([number])


@pytest.mark.parametrize("keep_cursor", [True, False], ids=["cursor", "no cursor"])
@pytest.mark.certifies(2402, 2607)
def test_words_and_a_closing_arrive_once_after_100_days(keep_cursor):
    async def story(scene, forge):
        first, second = await scene.labelled(), await scene.labelled()
        forge.comment("ada", first, "Wait")
        await scene.polled()
        await sleep(400)
        await stop(scene, keep_cursor=keep_cursor)
        await sleep(2 * DAY)
        forge.comment("ada", first, "Wait")
        forge.comment("ada", first, STOP)
        forge.edit_issue("ada", second, state="closed")
        forge.label("ada", forge.open_issue("ada", "New"), "crewlet")
        with capture_logs() as logs:
            await start(scene, after_days=98)
        assert await said(scene) == ["Wait", "Wait", STOP]
        assert (await scene.item("ENG-2")).state == "dropped"
        assert len(await scene.items()) == 3
        missing = [one["repo"] for one in logs if one["event"] == "forge_cursor_missing"]
        assert missing == ([] if keep_cursor else ["acme/app"])

    played(story)


@pytest.mark.slow
@pytest.mark.parametrize("keep_cursor", [True, False], ids=["cursor", "no cursor"])
@pytest.mark.certifies(2402)
def test_the_read_before_a_merge_needs_no_poll_and_a_restart_loses_nothing(keep_cursor):
    """The node can read the first issue, and stops before it has read the second."""

    async def story(scene, forge):
        first, second = await scene.labelled(), await scene.labelled()
        await stop(scene, keep_cursor=keep_cursor)
        forge.comment("ada", first, STOP)
        forge.comment("ada", second, STOP)
        forge.fault = failing(f"/issues/{second}", "/issues", f"/issues/{first}")
        await start(scene, after_days=35)
        forge.fault = failing(f"/issues/{second}", "/issues")
        await gather(catch_up(scene, first), catch_up(scene, first))
        assert await said(scene) == [STOP]
        await scene.polled()
        await stop(scene)
        forge.fault = None
        await start(scene, after_days=0)
        assert [await said(scene, key) for key in ("ENG-1", "ENG-2")] == [[STOP], [STOP]]

    played(story)


@pytest.mark.certifies(2402)
def test_a_closed_item_hides_no_unread_comment_of_a_later_one_without_a_cursor():
    async def story(scene, forge):
        closed, issue = await scene.labelled(), await scene.labelled()
        await scene.set("ENG-2", by=ADA, assignee="ada")  # so the node does not post on the issue
        forge.edit_issue("ada", closed, state="closed")
        await scene.polled()
        forge.fault = failing(f"/issues/{issue}/timeline")
        forge.comment("ada", issue, STOP)
        await scene.labelled()  # without a cursor, the list of changes begins at this filing
        assert (len(await scene.items()), await said(scene, "ENG-2")) == (3, [])
        await stop(scene, keep_cursor=False)
        forge.fault = None
        await start(scene, after_days=2)
        assert (await scene.item("ENG-1")).state == "dropped"
        assert await said(scene, "ENG-2") == [STOP]

    played(story)


def failing(*paths):
    def answer(request, send):
        return httpx2.Response(503) if request.url.path.endswith(paths) else send(request)

    return answer


@pytest.mark.slow
@pytest.mark.parametrize("days", [0, 35])
@pytest.mark.certifies(2402)
def test_an_outdated_cursor_repeats_nothing(days):
    async def story(scene, forge):
        [stale] = await cursors(scene)
        issue = forge.open_issue("ada", "Add it")
        forge.comment("ada", issue, "In the description")
        await sleep(5)
        forge.label("ada", issue, "crewlet")
        await scene.polled()
        await scene.labelled()
        forge.comment("ada", issue, "Read")
        await scene.set("ENG-2", state="dropped")
        await sleep(400)
        await stop(scene)
        other = scene.broker.client("other")
        await other.start()
        await other.store.put(LINKS, stale.key, stale.value)
        forge.comment("ada", issue, STOP)
        await start(scene, after_days=days)
        assert await said(scene) == ["Read", STOP]
        assert (await scene.item("ENG-2")).state == "dropped"
        assert len(await scene.items()) == 2

    played(story)


@pytest.mark.slow
@pytest.mark.certifies(2402)
def test_a_first_start_does_not_miss_a_cursor():
    async def story(scene, forge):
        await scene.labelled()
        assert await cursors(scene)

    with capture_logs() as logs:
        played(story)
    assert "forge_cursor_missing" not in [one["event"] for one in logs]


@pytest.mark.slow
@pytest.mark.parametrize("count", [60, 105])
@pytest.mark.certifies(2402)
def test_a_long_thread_gains_only_the_unread_comment(count):
    async def story(scene, forge):
        issue = await scene.labelled()
        await scene.set("ENG-1", by=ADA, assignee="ada")
        for n in range(count):
            forge.comment("ada", issue, f"Point {n}")
            await sleep(1)
        await scene.polled()
        for n in range(50):
            await ForgeTracker(scene.host).comment(
                await scene.item("ENG-1"), f"Answer {n}", ADA, "", ()
            )
        await sleep(400)
        before = (await scene.item("ENG-1")).comment_count
        await stop(scene, keep_cursor=False)
        forge.comment("ada", issue, "Point 0")
        await start(scene, after_days=35)
        assert (await scene.item("ENG-1")).comment_count == before + 1
        assert (await said(scene))[-1] == "Point 0"

    played(story)


@pytest.mark.slow
@pytest.mark.certifies(2402)
def test_a_writer_who_has_got_a_role_is_not_copied_again():
    async def story(scene, forge):
        forge.comment("reviewer", await scene.labelled(), "Use tabs")
        await scene.polled()
        await sleep(400)
        await stop(scene, keep_cursor=False)
        role = "  - {name: Rita, kind: human, contact: {github_login: reviewer}}\n"
        scene.company = parse_company(COMPANY + role, env={"T": TOKENS["fixer"]})
        await start(scene, after_days=35)
        assert [text for _, text in await scene.said("ENG-1")].count("Use tabs") == 1

    played(story)


def expired(request, send):
    return httpx2.Response(401, json={"message": "Bad credentials"})


@pytest.mark.slow
@pytest.mark.certifies(2402)
def test_an_old_label_does_not_undo_a_recent_reassignment():
    async def story(scene, forge):
        forge.label("ada", forge.open_issue("ada", "Add it"), "crewlet")
        forges = Forges(scene.host)
        async with forges.of("dev") as client:
            await Intake(forges, client).poll(ThreadFailures(client.api, "acme/app"))
        await sleep(500)
        await stop(scene, keep_cursor=False)
        forge.fault = expired
        await start(scene, after_days=20)
        await scene.set("ENG-1", by=ADA, assignee="ada")
        await stop(scene)
        forge.fault = None
        await start(scene, after_days=15)
        assert (await scene.item("ENG-1")).assignee == "ada"

    played(story)


@pytest.mark.slow
@pytest.mark.parametrize("days", [2, 35])
@pytest.mark.certifies(2402)
def test_posts_from_before_a_reopening_arrive_once_and_are_no_yes(days, monkeypatch):
    async def story(scene, forge):
        issue = await scene.labelled()
        await scene.set("ENG-1", by=ADA, state="dropped")
        forge.edit_issue("ada", issue, state="closed")
        forge.comment("ada", issue, "Quoted")
        await scene.polled()
        forge.edit_issue("ada", issue, state="open")
        await scene.polled()
        await sleep(400)
        forge.comment("ada", issue, STOP)
        forge.comment("ada", issue, "crewlet approve")
        forge.fault = expired
        await sleep(60)
        await scene.set("ENG-1", by=ADA, state="dropped")
        await scene.set("ENG-1", by=ADA, state="todo")
        await stop(scene, keep_cursor=False)
        forge.fault = None
        await start(scene, after_days=days)
        assert await said(scene) == ["ada wrote:\nQuoted", STOP, "crewlet approve"]
        assert as_guest == {STOP: True, "crewlet approve": True}

    as_guest = {}
    comment = ForgeTracker.comment

    async def noted(self, item, text, by, *rest):
        as_guest[text] = by.guest
        return await comment(self, item, text, by, *rest)

    monkeypatch.setattr(ForgeTracker, "comment", noted)
    played(story)


async def dropped(scene, forge):
    issue = await scene.labelled()
    forge.edit_issue("ada", issue, state="closed")
    await scene.polled()
    await sleep(400)
    return issue


async def reopened_while_stopped(scene, forge):
    issue = await dropped(scene, forge)
    await stop(scene)
    forge.comment("ada", issue, STOP)
    await sleep(3600)
    forge.edit_issue("ada", issue, state="open")
    await sleep(3600)
    return issue


@pytest.mark.slow
@pytest.mark.parametrize("days_after_cut", [None, 2, 29])
@pytest.mark.parametrize("days", [2, 29, 35])
@pytest.mark.certifies(2402)
def test_words_that_are_repeated_after_a_reopening_arrive_again(days, days_after_cut, monkeypatch):
    async def story(scene, forge):
        issue = await reopened_while_stopped(scene, forge)
        forge.comment("reviewer", issue, "Why?")  # the node must ask the forge for their rights
        forge.comment("ada", issue, STOP)
        if days_after_cut:
            cut_after_the_next_write(monkeypatch, forge, fault=expired)
        await start(scene, after_days=days)
        if days_after_cut:
            assert await said(scene) == [f"ada wrote:\n{STOP}"]
            await stop(scene)
            forge.fault = None
            await start(scene, after_days=days_after_cut)
        assert await said(scene) == [f"ada wrote:\n{STOP}", STOP]

    played(story)


@pytest.mark.certifies(2402)
def test_repeated_words_outlast_a_month_of_cut_reads(monkeypatch):
    async def story(scene, forge):
        issue = await reopened_while_stopped(scene, forge)
        forge.comment("reviewer", issue, "Why?")
        forge.comment("triage", issue, "And when?")
        forge.comment("ada", issue, STOP)
        for days in (2, 20):
            cut_after_the_next_write(monkeypatch, forge, fault=expired)
            await start(scene, after_days=days)
            await stop(scene)
            forge.fault = None
        await start(scene, after_days=15)
        assert await said(scene) == [f"ada wrote:\n{STOP}", STOP]

    played(story)


@pytest.mark.slow
@pytest.mark.certifies(2402)
def test_an_outdated_cursor_repeats_no_quoted_words():
    async def story(scene, forge):
        issue = await dropped(scene, forge)
        [stale] = await cursors(scene)
        forge.comment("ada", issue, STOP)
        await sleep(3600)
        forge.edit_issue("ada", issue, state="open")
        await scene.polled()
        await sleep(400)
        await stop(scene)
        other = scene.broker.client("other")
        await other.start()
        await other.store.put(LINKS, stale.key, stale.value)
        await start(scene, after_days=35)
        assert await said(scene) == [f"ada wrote:\n{STOP}"]

    played(story)


def with_labels_for(*seats):
    rule = "{event: github/issues.labeled, to: %s, where: {label: %s}}"
    rules = ", ".join(rule % (seat, seat) for seat in seats)
    role = COMPANY[COMPANY.index("  - name: Dev") :]
    role = role.replace("    contact: {github_login: fixer}\n", "")
    text = COMPANY.replace("crewlet}}]", f"crewlet}}}}, {rules}]")
    text += "".join(role.replace("Dev", seat.title()) for seat in seats)
    return parse_company(text, env={"T": TOKENS["fixer"]})


def cut_after_the_next_write(monkeypatch, forge, fault=None):
    """By default the forge fails one request, so that another read takes the later events."""

    def fail_once(request, send):
        forge.fault = None
        return httpx2.Response(503)

    def cutting(write):
        async def call(*arguments):
            result = await write(*arguments)
            monkeypatch.undo()
            forge.fault = fault or fail_once
            return result

        return call

    monkeypatch.setattr(ForgeTracker, "write", cutting(ForgeTracker.write))
    monkeypatch.setattr(ForgeTracker, "file", cutting(ForgeTracker.file))


@pytest.mark.slow
@pytest.mark.certifies(2402)
@pytest.mark.parametrize("is_cut", [False, True], ids=["one read", "two reads"])
@pytest.mark.parametrize("item", ["open", "dropped", "missing"])
def test_the_latest_old_label_that_stands_chooses_the_assignee(item, is_cut, monkeypatch):
    async def story(scene, forge):
        issue = forge.open_issue("ada", "Add it") if item == "missing" else await scene.labelled()
        if item == "dropped":
            await scene.set("ENG-1", by=ADA, state="dropped")
        await sleep(400)
        await stop(scene)
        for labels in (["ops"], ["ops", "qa"], ["ops", "qa", "docs"], ["ops", "qa"]):
            await sleep(3600)
            forge.label("ada", issue, *labels)
        scene.company = with_labels_for("ops", "qa", "docs")
        if is_cut:
            cut_after_the_next_write(monkeypatch, forge)
        await start(scene, after_days=29)
        await sleep(400)
        assert (await scene.item("ENG-1")).assignee == "qa"

    played(story)


@pytest.mark.slow
@pytest.mark.certifies(2402)
def test_an_old_label_does_not_undo_a_reassignment_during_its_read():
    async def story(scene, forge):
        issue = await scene.labelled()
        await sleep(400)
        await stop(scene)
        forge.label("ada", issue, "ops")
        scene.company = with_labels_for("ops")
        forge.fault = expired
        await start(scene, after_days=35)
        forges = Forges(scene.host)
        async with forges.of("dev") as client:
            intake = Intake(forges, client)
            await sleep(2)
            await scene.set("ENG-1", by=ADA, assignee="ada")
            forge.fault = None
            await intake.poll(ThreadFailures(client.api, "acme/app"))
        assert (await scene.item("ENG-1")).assignee == "ada"

    played(story)


@pytest.mark.slow
@pytest.mark.certifies(2402)
@pytest.mark.parametrize(
    ("steps", "state"), [("close label", "todo"), ("label close", "dropped"), ("close", "dropped")]
)
def test_an_old_label_reopens_an_item_only_after_the_end_of_its_pull_request(steps, state):
    async def story(scene, forge):
        issue = await scene.labelled()
        scene.new = AsyncMock()  # the issue has filed the item
        await submit(scene)
        await sleep(600)
        await stop(scene)
        for step in steps.split():
            await sleep(3600)
            if step == "close":
                forge.edit_issue("ada", forge.pulls()[0]["number"], state="closed")
            else:
                forge.label("ada", issue)
                forge.label("ada", issue, "crewlet")
        forge.comment("ada", issue, "Not like this.")
        forge.fault = failing("/issues")  # so the node reads the pull request first
        await start(scene, after_days=29)
        await sleep(400)
        assert (await scene.item("ENG-1")).state == "dropped"
        forge.fault = None
        await sleep(1000)
        assert (await scene.item("ENG-1")).state == state

    played(story)


@pytest.mark.slow
@pytest.mark.certifies(2402)
def test_an_old_label_on_an_open_item_needs_no_read_of_its_pull_request():
    async def story(scene, forge):
        issue = await scene.labelled()
        scene.new = AsyncMock()  # the issue has filed the item
        await submit(scene)
        await sleep(600)
        await stop(scene)
        forge.label("ada", issue, "bug")
        forge.label("ada", issue, "bug", "crewlet")
        await sleep(3600)
        forge.label("ada", forge.open_issue("ada", "New work"), "crewlet")
        forge.fault = failing(f"/pulls/{forge.pulls()[0]['number']}")
        await start(scene, after_days=29)
        assert (await scene.item("ENG-2")).title == "New work"

    played(story)


@pytest.mark.slow
@pytest.mark.certifies(2402)
def test_a_thread_that_cannot_be_read_holds_up_no_new_issue_without_a_cursor():
    async def story(scene, forge):
        issue = await scene.labelled()
        await scene.set("ENG-1", by=ADA, assignee="ada")
        await sleep(400)
        await stop(scene, keep_cursor=False)
        forge.fault = failing(f"/issues/{issue}/timeline")
        await start(scene, after_days=35)
        await scene.labelled()
        assert len(await scene.items()) == 2

    played(story)


@pytest.mark.slow
@pytest.mark.certifies(2402)
def test_a_review_from_before_a_reopening_gives_its_words_and_no_approval():
    async def story(scene, forge):
        await scene.labelled()
        new = {"title": "Add it", "head": "work", "base": "main", "body": ""}
        pull = forge.api("fixer", "POST", "pulls", new)["number"]
        forges = Forges(scene.host)
        async with forges.of("dev") as client:
            await forges.links.attach(client.address, pull, "ENG-1")
        await sleep(400)
        forge.api("ada", "POST", f"pulls/{pull}/reviews", {"event": "APPROVE", "body": STOP})
        forge.fault = expired
        await sleep(60)
        await scene.set("ENG-1", by=ADA, state="dropped")
        await scene.set("ENG-1", by=ADA, state="todo")
        await stop(scene, keep_cursor=False)
        forge.fault = None
        await start(scene, after_days=35)
        assert await said(scene) == [f"Approved, with these words:\n\n{STOP}"]
        link = await Forges(scene.host).links.of_item((await scene.item("ENG-1")).id)
        assert link.uncopied == ()

    played(story)
