"""`answers: post` on whole nodes in virtual time."""

import asyncio
from datetime import timedelta

import pytest
import structlog.testing
from httpx2 import Response

from crewlet.cli.common.output import Output, encode
from crewlet.errors import AskRefused
from crewlet.features.outbound.text import LIMITS, MAX_POSTS
from crewlet.turn import Suspend
from crewlet.turns.context import node_context

from .scene import COMPANY, WEBHOOKS, github, gitlab, jira, mattermost, play, slack
from .vendors import DROP, LOSE, VENDORS

REPO, PROJECT = "/repos/acme/app", "/api/v4/projects/acme%2Fapp"
ISSUE = f"{REPO}/issues/7/comments"
REVIEW = ("pull_request_review_comment", "pull_request")
DISCUSSION = ("discussion_comment", "discussion")
PATHS = {
    "github": ISSUE,
    "gitlab": f"{PROJECT}/issues/7/notes",
    "slack": "C9",
    "mattermost": "town",
    "jira": "/rest/api/2/issue/APP-7/comment",
}
STAFF = {"type": "role", "value": "Staff"}


def error(status, message, **headers):
    return Response(status, json={"message": message}, headers=headers)


def slack_error(name):
    return Response(200, json={"ok": False, "error": name})


@pytest.mark.certifies(370)
@pytest.mark.field("G1")
def test_an_answer_goes_to_the_thread_that_asked() -> None:
    cases = [
        (github(), ISSUE, {}),
        (github(*REVIEW, in_reply_to_id=41), f"{REPO}/pulls/7/comments/41/replies", {}),
        (github("commit_comment", commit_id="abcdef1"), f"{REPO}/commits/abcdef1/comments", {}),
        (github(*DISCUSSION, id=2), "discussion", {"discussionId": "D_7", "replyToId": "DC_1"}),
        (gitlab(), f"{PROJECT}/issues/7/notes", {"internal": None}),
        (gitlab(event_type="confidential_note"), f"{PROJECT}/issues/7/notes", {"internal": True}),
        (
            gitlab("merge_request", discussion_id="ab12"),
            f"{PROJECT}/merge_requests/7/discussions/ab12/notes",
            {},
        ),
        (slack(), "C9", {"thread_ts": "1718.001", "link_names": False}),
        (slack(channel="D1", channel_type="im"), "D1", {"thread_ts": None}),
        (
            slack(channel="D1", channel_type="im", ts="1719.002", thread_ts="1719.001"),
            "D1",
            {"thread_ts": "1719.001"},
        ),
        (mattermost("reply"), "town", {"root_id": "root"}),
        (jira(), "/rest/api/2/issue/APP-7/comment", {"visibility": None}),
        (jira(id="66", jsdPublic=False), "/rest/api/2/issue/APP-7/comment", {"visibility": STAFF}),
    ]

    async def test(scene) -> None:
        for number, (webhook, path, sent) in enumerate(cases):
            await scene.hear(webhook)
            (post,) = scene.vendors.posts[number:]
            assert (post.path, post.shown) == (path, "done")
            assert {key: post.sent.get(key) for key in sent} == sent
        assert {"key": "sd.public.comment", "value": {"internal": True}} in post.sent["properties"]
        assert await scene.values("answer_posted", "outcome") == ["posted"] * len(cases)

    play(test)


@pytest.mark.certifies(371)
@pytest.mark.parametrize("vendor", [*VENDORS, "discussion"])
def test_a_lost_response_leaves_one_post(vendor) -> None:
    async def test(scene) -> None:
        scene.vendors.faults = [DROP, LOSE]
        await scene.hear(github(*DISCUSSION) if vendor == "discussion" else WEBHOOKS[vendor](), 60)
        assert (scene.shown, len(scene.turns), await scene.waiting()) == (["done"], 1, 0)
        assert await scene.values("answer_posted", "outcome") == ["posted"]

    play(test)


@pytest.mark.certifies(371)
def test_a_post_in_doubt_is_not_repeated_while_the_search_fails() -> None:
    async def test(scene) -> None:
        for number in range(150):
            scene.vendors.add("github", ISSUE, {"body": f"comment {number}"}, "ann")
        scene.vendors.faults = [LOSE]
        await scene.hear(github())
        scene.vendors.refuse["GET"] = error(403, "Resource not accessible by integration")
        await asyncio.sleep(100)
        assert await scene.waiting() == 1
        scene.vendors.refuse.clear()
        await scene.move("n2")
        await asyncio.sleep(100)
        assert (scene.shown[150:], len(scene.turns), await scene.waiting()) == (["done"], 1, 0)

    play(test)


HOLDS = [
    ("github", "POST", error(401, "Bad credentials"), "tokens.github"),
    ("github", "POST", error(403, "Resource not accessible by integration"), "tokens.github"),
    ("github", "POST", error(403, "You have exceeded a secondary rate limit"), "rate limit"),
    ("github", "", error(404, "Not Found"), "cannot see acme/app"),
    ("github", "", Response(307, headers={"location": "/gitlab/x"}), "api_urls.github"),
    ("gitlab", "", error(403, "insufficient_scope"), "tokens.gitlab"),
    ("gitlab", "", Response(200, text="<html>Sign in"), "api_urls.gitlab"),
    ("slack", "", slack_error("token_revoked"), "tokens.slack"),
    ("mattermost", "", error(401, "Invalid or expired session"), "tokens.mattermost"),
    ("jira", "", error(404, "Issue does not exist"), "tokens.jira"),
]


@pytest.mark.certifies(372)
@pytest.mark.parametrize(("vendor", "requests", "response", "told"), HOLDS)
def test_a_refusal_holds_the_seat_and_loses_no_answer(vendor, requests, response, told) -> None:
    async def test(scene) -> None:
        scene.vendors.refuse[requests] = response
        await scene.hear(WEBHOOKS[vendor]())
        assert told in str(await scene.ask("why", handle="dev"))
        assert all(f" /{vendor}/" in line for line in scene.vendors.requests)
        scene.vendors.refuse.clear()
        await asyncio.sleep(90 if told == "rate limit" else 20)
        assert (scene.shown, len(scene.turns)) == (["done"], 1)

    play(test)


@pytest.mark.certifies(372)
def test_an_outage_uses_no_attempt_and_new_messages_get_a_turn_of_their_own() -> None:
    async def work(turn):
        return " ".join(event.body.split()[-1] for event in turn.events) * 1000

    async def test(scene) -> None:
        scene.work = work
        scene.vendors.refuse["POST"] = error(503, "down")
        await scene.hear(github(body="@octo-dev one"), 10)
        await scene.hear(github(body="@octo-dev two"), 100)
        scene.vendors.refuse.clear()
        scene.vendors.faults = [None, error(502, "down")]
        await asyncio.sleep(600)
        assert (scene.shown, len(scene.turns)) == (["one" * 1000, "two" * 1000], 2)
        assert await scene.waiting() == 0 and not await scene.node.broker.dead_letters(9)

    play(test, f"{COMPANY}retry: {{attempts: 2}}\n")


@pytest.mark.certifies(372)
def test_a_post_that_cannot_succeed_is_recorded_with_its_text() -> None:
    cases = [
        (github(), error(403, "Unable to create comment because issue is locked.")),
        (github(), error(410, "This issue was deleted")),
        (github(), error(404, "Not Found")),
        (gitlab(), error(403, "403 Forbidden")),
        (slack(), slack_error("is_archived")),
        (mattermost(), error(400, "Can not post to deleted channel")),
        (jira(), error(404, "Issue does not exist")),
    ]

    async def test(scene) -> None:
        for webhook, response in cases:
            scene.vendors.faults = [response]
            await scene.hear(webhook)
        assert await scene.values("answer_not_posted", "text") == ["done"] * len(cases)
        assert "locked" in (await scene.values("answer_not_posted", "reason"))[0]
        assert (scene.shown, await scene.waiting()) == ([], 0)
        (alarm,) = await scene.ask("alarms")
        assert (alarm["code"], alarm["seat"], alarm["count"]) == ("answers_not_posted", "dev", 7)
        assert "jira:APP-7" in alarm["text"] and "does not exist" in alarm["text"]

    play(test)


TOO_QUICKLY = {"code": "abuse", "message": "was submitted too quickly"}
PASSING = [
    (github(), Response(422, json={"message": "Validation Failed", "errors": [TOO_QUICKLY]})),
    (github(), error(403, "You have been temporarily blocked from content creation")),
    (github(), error(403, "You have exceeded a secondary rate limit")),
    (github(), error(409, "Conflict")),
    (
        github(*DISCUSSION),
        Response(200, json={"errors": [{"type": "UNPROCESSABLE", **TOO_QUICKLY}]}),
    ),
    (gitlab(), error(400, "Your comment could not be saved")),
    (slack(), slack_error("message_limit_exceeded")),
    (mattermost(), error(400, "Unable to save the post")),
    (jira(), error(429, "Slow down", **{"retry-after": "61.5"})),
]


@pytest.mark.certifies(376)
def test_a_refusal_without_a_permanent_cause_is_tried_again_after_a_minute() -> None:
    async def test(scene) -> None:
        for number, (webhook, response) in enumerate(PASSING):
            scene.vendors.faults = [response]
            await scene.hear(webhook, 59)
            assert len(scene.shown) == number
            await asyncio.sleep(30)
            assert (scene.shown[number:], len(scene.turns)) == (["done"], number + 1)

    play(test)


@pytest.mark.certifies(376)
@pytest.mark.parametrize("then", ["replay", "new message"])
@pytest.mark.quick
def test_an_answer_that_is_refused_again_and_again_is_kept_as_a_dead_letter(then) -> None:
    async def test(scene) -> None:
        scene.vendors.faults = [error(422, "Validation Failed")] * 4
        await scene.hear(github(), 600)
        (letter,) = await scene.node.broker.dead_letters(9)
        assert "Validation Failed" in letter.reason and not scene.vendors.faults
        if then == "replay":
            await scene.ask("dlq.replay", ids=[letter.id])
            await asyncio.sleep(5)
            assert (scene.shown, len(scene.turns)) == (["done"], 1)
        else:
            scene.vendors.faults = [error(422, "Validation Failed")]
            await scene.hear(github())
            assert (scene.shown, len(scene.turns)) == (["done"], 2)
            assert await scene.values("answer_not_posted", "text") == ["done"]

    play(test)


def test_the_answer_to_a_deleted_review_thread_goes_to_the_pull_request() -> None:
    async def test(scene) -> None:
        scene.vendors.refuse["replies"] = error(404, "Not Found")
        await scene.hear(github(*REVIEW))
        assert [post.path for post in scene.vendors.posts] == [ISSUE]

    play(test)


@pytest.mark.certifies(375)
@pytest.mark.parametrize("vendor", ["github", "slack", "mattermost", "jira"])
def test_the_posts_of_a_long_answer_arrive_in_order_and_once(vendor) -> None:
    paragraphs = [f"{number} " + "x" * (LIMITS[vendor] * 6 // 10) for number in range(4)]

    async def test(scene) -> None:
        scene.work = lambda turn: asyncio.sleep(0, "\n\n".join(paragraphs))
        scene.vendors.faults = [None, error(429, "Slow down"), LOSE, None, DROP]
        await scene.hear(WEBHOOKS[vendor](), 5)
        await scene.move("n2")
        await asyncio.sleep(150)
        assert (scene.shown, len(scene.turns)) == (paragraphs, 1)

    play(test)


@pytest.mark.certifies(375)
def test_an_answer_that_needs_too_many_posts_raises_an_alarm() -> None:
    async def test(scene) -> None:
        scene.work = lambda turn: asyncio.sleep(0, "x" * 200_000 + " end")
        await scene.hear(slack(), 60)
        assert len(scene.shown) == MAX_POSTS and scene.shown[-1].endswith("end")
        assert [alarm["code"] for alarm in await scene.ask("alarms")] == ["answers_not_posted"]

    play(test)


@pytest.mark.certifies(370)
@pytest.mark.parametrize("vendor", VENDORS)
def test_a_progress_comment_does_not_suppress_the_answer(vendor) -> None:
    async def test(scene) -> None:
        async def work(turn):
            sent = {"body": "On it.", "thread_ts": "1718.001", "root_id": "root"}
            scene.vendors.add(vendor, PATHS[vendor], sent)
            return "The cause is a missing index."

        scene.work = work
        await scene.hear(WEBHOOKS[vendor]())
        assert scene.shown == ["On it.", "The cause is a missing index."]

    play(test)


@pytest.mark.certifies(370)
@pytest.mark.parametrize("skew_s", [-300, 300])
def test_a_turn_that_wrote_the_same_there_posts_nothing_and_the_next_one_does(skew_s) -> None:
    async def test(scene) -> None:
        async def work(turn):
            if len(scene.turns) == 1:
                scene.vendors.add("github", ISSUE, {"body": "done\n"})
            scene.vendors.add("github", ISSUE, {"body": "by Ann"}, "ann")
            return "done"

        scene.work = work
        scene.vendors.now = lambda: scene.node.clock.now() + timedelta(seconds=skew_s)
        scene.vendors.add("github", ISSUE, {"body": "done"})
        await asyncio.sleep(5)
        await scene.hear(github(), 0.2)
        await scene.hear(github())
        assert scene.shown == ["done", "done\n", "by Ann", "by Ann", "done"]
        assert await scene.values("answer_not_posted", "outcome") == ["already_wrote"]

    play(test)


@pytest.mark.certifies(370)
def test_only_the_answer_after_two_questions_and_a_run_is_posted_in_the_first_thread() -> None:
    steps = ["ask", "ask", Suspend("job"), " ", "fixed"]

    async def work(turn):
        if turn.seat.handle == "ops":
            return "ops says yes"
        step = steps.pop(0)
        return await turn.ask("ops", "may I?") if step == "ask" else step

    async def test(scene) -> None:
        scene.work = work
        await scene.hear(github(*REVIEW, in_reply_to_id=41), 10)
        assert scene.shown == []
        await scene.move("n2")
        await asyncio.sleep(5)
        steps.reverse()
        await scene.ask("run.complete", handle="dev", run_id="job", text="green")
        await asyncio.sleep(5)
        await scene.hear(github())
        posts = [(post.path, post.shown) for post in scene.vendors.posts]
        assert (posts, steps) == ([(f"{REPO}/pulls/7/comments/41/replies", "fixed")], [])

    play(test)


@pytest.mark.certifies(370)
@pytest.mark.parametrize("form", ["api", "table", "json", "jsonl"])
def test_the_receipts_of_several_questions_are_not_posted(form, capsys) -> None:
    async def work(turn):
        if turn.seat.handle == "ops" or (len(said) == 2 and turn.events[0].type == "a2a_message"):
            return None
        said.append("I asked ops." if said else "")
        for brief in ("one", "two"):
            note = (await turn.ask("ops", brief)).answer
            if form == "api":
                print(note, end="\n\n")
            else:
                Output(form).one(encode({"handle": "ops", "note": note}))
        printed = capsys.readouterr().out
        assert printed.count("will wake this seat") == 2
        return printed + said[-1]

    async def test(scene) -> None:
        scene.work = work
        await scene.hear(github(), 10)
        assert (len(said), scene.shown) == (2, ["I asked ops."])

    said = []
    with structlog.testing.capture_logs():
        play(test)


def test_without_the_key_an_answer_is_only_recorded() -> None:
    async def test(scene) -> None:
        await scene.hear(github())
        assert len(scene.turns) == 1 and not scene.vendors.requests
        assert not await scene.ask("seat.log", handle="dev")

    play(test, COMPANY.replace("answers: post", ""))


def test_a_question_mentions_its_approver_or_is_sent_directly() -> None:
    async def work(turn):
        if turn.events[0].type == "sandbox_run_completed":
            return "merged"
        parked = await node_context(turn).agents.approvals.ask_person(turn, "Merge?", fence=None)
        return Suspend(parked.run_id)

    async def test(scene) -> None:
        scene.work = work
        await scene.hear(github())
        await scene.hear(github(by="ada", body="yes"))
        await scene.node.send("dev", "work")
        await asyncio.sleep(3)
        question, answer, direct = scene.vendors.posts
        assert question.text.startswith("@ada dev asks: Merge?") and answer.shown == "merged"
        assert direct.path == "DUADA" and "Reply here" not in direct.text

    play(test)


def test_an_uncaught_refusal_of_an_ask_is_not_posted() -> None:
    async def test(scene) -> None:
        scene.work = lambda turn: turn.ask("ada", "May I?")
        await scene.hear(github(), 60)
        assert (scene.shown, len(scene.turns), await scene.waiting()) == ([], 1, 0)

        async def explains(turn):
            with pytest.raises(AskRefused):
                await turn.ask("ada", "May I?")
            return "I cannot ask Ada."

        scene.work = explains
        await scene.hear(github())
        assert scene.shown == ["I cannot ask Ada."]

    play(test)


@pytest.mark.certifies(296)
@pytest.mark.parametrize(
    ("webhook", "answer", "turns"),
    [
        (lambda: github(by="helper-bot[bot]"), "done", 1 + 8),
        (
            lambda: gitlab()[:2] + (gitlab()[2] | {"user": {"username": "project_7_bot_ab"}},),
            "done",
            9,
        ),
        (lambda: jira(author={"accountId": "acc-app", "accountType": "app"}), "done", 9),
        (lambda: github(by="coverage[bot]"), "", 12),
    ],
)
def test_a_bots_replies_to_the_seats_posts_count_as_a_loop(webhook, answer, turns) -> None:
    async def test(scene) -> None:
        scene.work = lambda turn: asyncio.sleep(0, answer)
        for _ in range(12):
            await scene.hear(webhook())
        assert (len(scene.turns), len(await scene.ask("run.ls"))) == (turns, turns < 12)

    play(test)
