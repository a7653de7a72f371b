"""A coding task in a chat, with the doubles of Slack and Mattermost. What merges it?"""

import contextlib
import json
import re
from itertools import count

import pytest

from crewlet.events import Trace
from crewlet.features.approvals.wording import STILL_OPEN
from tests.agents.workspaces.conftest import sh
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import PUSH, run
from tests.features.outbound.scene import slack
from tests.features.outbound.vendors import TOKENS, Vendors
from tests.stories.test_comments import ASK

pytestmark = [pytest.mark.real, pytest.mark.certifies(1509)]

BREAKS = "You are right, it breaks the mobile client. Would you like me to fix that?"
YES = "crewlet approve"


class Chat:
    """Ada's thread with the seat `dev`."""

    def __init__(self, shop, vendors, vendor):
        self.shop = shop
        self.vendors = vendors
        self.vendor = vendor
        self._numbers = count(1)

    def say(self, text, **layout):
        number = next(self._numbers)
        self.last = text
        if self.vendor == "slack":
            thread = {"thread_ts": "1718.001"} if number > 1 else {}
            _, _, payload = slack(user="UADA", text=text, ts=f"1718.{number:03}", **thread)
            payload["event"] |= layout
        else:
            post = {"id": f"p{number}", "root_id": "p1" * (number > 1), "message": text}
            post |= {"user_id": "adaid", "channel_id": "town", "props": layout}
            payload = {"event": "posted", "data": {"post": json.dumps(post), "channel_type": "O"}}
        headers = {"content-type": "application/json"}
        body = json.dumps(payload).encode()
        assert self.shop.on_node(self.shop.node.edge.hear(self.vendor, headers, body, Trace.root()))

    def offer(self, answer="Done.", *later):
        self.task = self.shop.task(run("echo one > a.txt"), PUSH, answer, *later)
        self.say(self.task)
        assert self.is_answered("asks for approval")
        self.shop.wait(lambda: self.shop.call("events", type="agent_turn_completed"))

    def is_answered(self, text):
        """Whether this is posted while the work is not merged."""
        posts = self.vendors.posts
        self.shop.wait(lambda: any(text in one.shown for one in posts) or self.is_merged())
        return not self.is_merged()

    def step(self):
        """The command as a person copies it from the request that quotes their last words."""

        def renewed():
            rows = [one for one in self.shop.call("todo") if one["kind"] == "approval"]
            ids = [one["id"] for one in rows if f': {self.last}"' in one["arguments"]]
            return ids and [one.shown for one in self.vendors.posts if ids[0] in one.shown]

        return re.search("Reply (`.*?`)", self.shop.wait(renewed)[-1])[1]

    def is_merged(self):
        return self.shop.has("dev", "a.txt")


@contextlib.contextmanager
def chatting(vendor, workspace=None, **dev):
    vendors = Vendors()
    ada = {"slack_user_id": "UADA", "mattermost_user_id": "adaid"}
    dev |= {"contact": {"slack_user_id": "UDEV", "mattermost_user_id": "devid"}}
    dev |= {"tokens": {vendor: "${CHAT}"}, "workspace": {"repo": "dev", "push": ["refs/*"], **ASK}}
    dev["workspace"] |= workspace or {}
    roles = [{"name": "Ada", "kind": "human", "contact": ada}, {"name": "Dev", "memory": False}]
    roles[1] |= dev
    with vendors.serving() as url, pytest.MonkeyPatch.context() as patch:
        patch.setenv("CHAT", TOKENS[vendor])
        urls = {vendor: f"{url}/{vendor}"}
        routes = [{"event": f"{vendor}/*", "to": "dev"}]
        with embedded({"dev": ASK}, roles=roles, api_urls=urls, routes=routes) as shop:
            yield Chat(shop, vendors, vendor)


@pytest.mark.certifies(2552, 3001)
@pytest.mark.parametrize("vendor", [pytest.param("slack", marks=pytest.mark.quick), "mattermost"])
def test_words_go_to_the_agent_and_renew_the_request(vendor):
    with chatting(vendor) as chat:
        chat.offer("Done.", BREAKS, "I will fix it.", "I am at it.")
        for words, answer in [("yes", BREAKS), ("Yes please", "I will fix"), ("approve", "at it")]:
            chat.say(words)
            assert chat.is_answered(answer)

        step = chat.step()
        (request,) = chat.shop.call("todo")
        quotes = json.loads(request["arguments"])["words"]
        assert [one.partition("UTC: ")[2] for one in quotes] == ["yes", "Yes please", "approve"]

        chat.say(step)
        chat.shop.wait(chat.is_merged)
        assert len(chat.shop.requests[chat.task]) == 6


@pytest.mark.certifies(2254)
def test_a_yes_with_the_id_goes_to_the_agent():
    with chatting("mattermost") as chat:
        chat.offer("Done.", "I will.")
        (request,) = chat.shop.call("todo")
        chat.say(f"> To merge, reply `{YES} {request['id']}`.\n\nyes {request['id']}")
        assert chat.is_answered("I will.")


@pytest.mark.certifies(2554)
@pytest.mark.parametrize(
    ("messages", "merges"),
    [
        pytest.param([YES, "Wait, it needs a flag"], False, marks=pytest.mark.quick),
        (["Wait, it needs a flag", YES], True),
        ([YES, "Thanks!"], True),
    ],
    ids=["after", "before", "thanks"],
)
def test_only_words_after_a_yes_end_it_although_both_wait_for_one_turn(messages, merges):
    with chatting("slack") as chat:
        chat.offer("Done.", "Understood.")
        (first,) = chat.shop.call("todo")
        chat.shop.call("seat.pause", handle="dev")
        for text in messages:
            chat.say(text)
        chat.shop.wait(lambda: len(chat.shop.call("inbox.peek", handle="dev")) == 2)
        chat.shop.call("seat.resume", handle="dev")

        def is_asked_again():
            return any(one["id"] != first["id"] for one in chat.shop.call("todo"))

        chat.shop.wait(lambda: chat.is_merged() or is_asked_again())
        assert chat.is_merged() == merges


@pytest.mark.parametrize("vendor", [pytest.param("slack", marks=pytest.mark.quick), "mattermost"])
@pytest.mark.certifies(1740)
def test_an_alert_reaches_the_model_with_its_title_fields_and_link(vendor):
    with chatting(vendor) as chat:
        task = chat.shop.task("I will look.")
        button = {"type": "button", "text": {"text": "Open"}, "url": "https://mon.test/7"}
        blocks = [
            {"type": "header", "text": {"type": "plain_text", "text": "Backup failed"}},
            {"type": "section", "fields": [{"text": "Host: db-1"}], "accessory": button},
        ]
        chat.say(task, blocks=blocks, bot_id="B1", from_bot="true")
        chat.shop.wait(lambda: chat.shop.requests[task])
        for text in ("Backup failed", "Host: db-1", "https://mon.test/7"):
            assert chat.shop.requests[task][0].count(text) == 1


@pytest.mark.parametrize("vendor", ["slack", "mattermost"])
def test_an_attachment_merges_nothing(vendor):
    with chatting(vendor) as chat:
        chat.offer("Done.", "What is that?")
        chat.say("", attachments=[{"text": YES}])
        assert chat.is_answered("What is that?")


def test_a_yes_with_the_copy_that_slack_adds_merges():
    with chatting("slack") as chat:
        chat.offer()
        section = {"type": "rich_text_section", "elements": [{"type": "text", "text": YES}]}
        chat.say(YES, blocks=[{"type": "rich_text", "elements": [section]}])
        assert not chat.is_answered(STILL_OPEN)


COMMIT = "git -c user.name=Dev -c user.email=dev@example.org commit -qm One"
ADD = f"test -e a.txt || (echo one > a.txt; git add .; {COMMIT}; git push -q origin HEAD)"


async def adds_and_asks(turn):
    sh(turn.workspace, ADD)
    return "Anything else?"


@pytest.mark.parametrize(
    "handler",
    [{"python": f"{__name__}:adds_and_asks"}, {"command": ["sh", "-c", f"{ADD}; echo 'More?'"]}],
    ids=["python", "command"],
)
def test_the_rules_hold_for_a_handler_without_a_model(handler):
    with chatting("slack", handler=handler) as chat:
        chat.offer()
        chat.say("Yes please")
        chat.say(chat.step())
        chat.shop.wait(chat.is_merged)
