"""Slack from the webhook to the turn: replies, reactions, several apps, groups and forwards."""

import asyncio
import hashlib
import hmac
import json
from typing import Any

import pytest

from crewlet.company import parse_company
from crewlet.sources.body import RECEIVED
from tests.web.scene import SECRET, Scene, play

pytestmark = pytest.mark.slow

COMPANY = """
name: Company S
roles:
  - {name: Dev, handle: dev, contact: {slack_user_id: UDEV}}
  - {name: Ops, handle: ops, contact: {slack_user_id: UOPS}}
integrations:
  slack: {secret: "${SECRET}, second-${SECRET}"}
  github: {secret: "a,${SECRET}", extra_secrets: "old-${SECRET},older-${SECRET}"}
routes:
  - {event: slack/*, to: ops, where: {groups: oncall}}
"""
ROOT = "1772359200.000100"
THREAD = f"slack:C1:{ROOT}"


def message(text: str, ts: str = ROOT, **more: object) -> dict[str, Any]:
    event = {"type": "message", "channel": "C1", "channel_type": "channel", "user": "UANN"}
    return {**event, "text": text, "ts": ts, **more}


def reaction(user: str, author: str, ts: str = ROOT) -> dict[str, Any]:
    item = {"type": "message", "channel": "C1", "ts": ts}
    event = {"type": "reaction_added", "reaction": "+1", "event_ts": "1772359900.000100"}
    return {**event, "user": user, "item_user": author, "item": item}


async def deliver(
    scene: Scene, event: dict[str, Any], event_id: str, secret: str = SECRET, ahead_s: int = 0
) -> int:
    body = json.dumps({"type": "event_callback", "event_id": event_id, "event": event}).encode()
    sent = int(float(scene.node.edge.facts("slack")[RECEIVED])) + ahead_s
    digest = hmac.new(secret.encode(), b"v0:%d:%s" % (sent, body), hashlib.sha256).hexdigest()
    headers = {"x-slack-request-timestamp": str(sent), "x-slack-signature": f"v0={digest}"}
    return await scene.post("slack", body, headers)


@pytest.mark.field("V1")
def test_a_reply_wakes_the_agent_that_started_the_thread() -> None:
    async def test(scene: Scene) -> None:
        reply = message("yes", "1772359300.000100", thread_ts=ROOT, parent_user_id="UDEV")
        await scene.slack(reply)
        await scene.slack({**reply, "user": "UDEV", "ts": "1772359400.000100"}, "Ev2")
        assert scene.turns == [("dev", THREAD, "yes")]

    play(COMPANY, test)


@pytest.mark.field("V1")
def test_an_agent_follows_a_thread_that_it_posted_in_but_not_one_that_it_reacted_in() -> None:
    async def test(scene: Scene) -> None:
        own = message("ship?", "1772359250.000100", thread_ts=ROOT, user="UDEV", bot_id="B1")
        await scene.slack(own)
        await scene.slack(reaction("UOPS", "UANN"), "Ev2")
        assert scene.turns == []
        await scene.slack(message("yes", "1772359300.000100", thread_ts=ROOT), "Ev3")
        assert scene.turns == [("dev", THREAD, "yes")]

    play(COMPANY, test)


@pytest.mark.field("V4")
def test_two_apps_are_verified_and_what_both_receive_is_one_turn() -> None:
    async def test(scene: Scene) -> None:
        first = message("<@UDEV> look")
        edit = {
            **message("", "1772359260.000100", subtype="message_changed"),
            "event_ts": "1772359260.000100",
            "message": message("<@UDEV> look now"),
            "previous_message": first,
        }
        for number, event in enumerate((first, edit)):
            assert await deliver(scene, event, f"EvA{number}") == 202
            assert await deliver(scene, event, f"EvB{number}", f"second-{SECRET}") == 202
        assert await deliver(scene, first, "EvC", f"third-{SECRET}") == 401
        assert await deliver(scene, first, "EvC", "") == 401
        assert [body for _, _, body in scene.turns] == ["<@UDEV> look", "<@UDEV> look now"]

    play(COMPANY, test)


@pytest.mark.field("V4")
def test_extra_secrets_verify_and_a_chosen_secret_is_not_split_at_commas() -> None:
    accepted = [f"a,{SECRET}", f"old-{SECRET}", f"older-{SECRET}"]

    async def test(scene: Scene) -> None:
        for secret in (*accepted, "a", SECRET, ""):
            digest = hmac.new(secret.encode(), b"{}", hashlib.sha256).hexdigest()
            status = await scene.post("github", b"{}", {"x-hub-signature-256": f"sha256={digest}"})
            assert status == (202 if secret in accepted else 401), secret

    play(COMPANY, test)
    withheld = parse_company(COMPANY, env={"SECRET": SECRET}).integrations.secrets()
    assert {*accepted, f"second-{SECRET}"} <= set(withheld)


@pytest.mark.field("V5")
def test_a_forwarded_message_is_quoted_with_its_files_and_its_mentions_wake_no_seat() -> None:
    async def test(scene: Scene) -> None:
        shared = {"is_share": True, "author_name": "Kim", "text": "disk full\n<@UOPS> knows"}
        shared["files"] = [{"name": "df.txt", "mimetype": "text/plain"}]
        preview = {"from_url": "https://a.example", "text": "a web page"}
        await scene.slack(message("<@UDEV> yours", attachments=[preview, shared]))
        quote = "[forwarded] Kim\n> disk full\n> <@UOPS> knows\n> [file] df.txt (text/plain)"
        assert scene.turns == [
            ("dev", THREAD, f"<@UDEV> yours\n{quote}\n\n[attached]\n> a web page")
        ]

    play(COMPANY, test)


@pytest.mark.field("V13")
def test_a_slow_clock_is_tolerated_and_a_wrong_one_is_named() -> None:
    async def test(scene: Scene) -> None:
        assert await deliver(scene, message("hi"), "Ev1", ahead_s=290) == 202
        assert await deliver(scene, message("hi"), "Ev2", ahead_s=310) == 401
        [row] = scene.node.edge.refusals.rows()
        assert "clock" in row.reason

    play(COMPANY, test)


@pytest.mark.field("V14")
@pytest.mark.parametrize("mention_first", [True, False])
def test_a_group_message_has_one_key_whichever_event_comes_first(mention_first: bool) -> None:
    async def test(scene: Scene) -> None:
        for number, ts in enumerate((ROOT, "1772359300.000100")):
            plain = message(f"<@UDEV> {number}", ts, channel_type="mpim")
            mention = {**plain, "type": "app_mention"}
            del mention["channel_type"]
            first, second = (mention, plain) if mention_first else (plain, mention)
            sending = asyncio.create_task(scene.slack(first, f"EvA{number}"))
            await asyncio.sleep(30 if number else 0.3)  # the channel's kind is known by then
            await scene.slack(second, f"EvB{number}")
            await sending
        assert scene.turns == [("dev", "slack:C1", f"<@UDEV> {number}") for number in range(2)]

    play(COMPANY, test)


@pytest.mark.field("V14")
def test_an_app_without_message_events_waits_once_per_channel() -> None:
    async def test(scene: Scene) -> None:
        clock, waited = asyncio.get_running_loop().time, []
        for number, ts in enumerate((ROOT, "1772359300.000100")):
            mention = message("<@UDEV> hi", ts, type="app_mention")
            del mention["channel_type"]
            start = clock()
            await scene.slack(mention, f"Ev{number}")
            waited.append(round(clock() - start - 5))
        assert (waited, len(scene.turns)) == ([1, 0], 2)

    play(COMPANY, test)


@pytest.mark.field("VB8")
def test_the_recipient_of_a_direct_message_is_never_its_sender() -> None:
    async def test(scene: Scene) -> None:
        installer, agent = ({"user_id": user, "is_bot": False} for user in ("UANN", "UDEV"))
        direct = message("hi", channel="D1", channel_type="im")
        await scene.slack(direct, authorizations=[installer, agent])
        assert scene.turns == [("dev", "slack:D1", "hi")]

    play(COMPANY, test)


@pytest.mark.field("VC4")
def test_a_persons_reaction_to_an_agents_message_wakes_it_in_the_thread() -> None:
    async def test(scene: Scene) -> None:
        own = "1772359250.000100"
        await scene.slack(message("ship?", own, thread_ts=ROOT, user="UDEV", bot_id="B1"))
        for number, (user, author) in enumerate([("UOPS", "UDEV"), ("UDEV", "UDEV"), ("U1", "U2")]):
            await scene.slack(reaction(user, author, own), f"EvQuiet{number}")
        assert (scene.turns, scene.skips()) == ([], [])
        await scene.slack(reaction("UANN", "UDEV", own), "EvA")
        await scene.slack(reaction("UANN", "UDEV", own), "EvB")  # the second app
        assert scene.turns == [("dev", THREAD, f"reacted with :+1: to message {own} of <@UDEV>")]

    play(COMPANY, test)


@pytest.mark.field("VC4")
def test_a_route_catches_a_user_group() -> None:
    async def test(scene: Scene) -> None:
        await scene.slack(message("<!subteam^S2|@sales> `<!subteam^S1|@oncall>`", "1772359100.1"))
        await scene.slack(message("<!subteam^S1|@oncall> help"), "Ev2")
        assert scene.turns == [("ops", THREAD, "@oncall help")]

    play(COMPANY, test)
