"""A node in virtual time whose seat `dev` posts to the fake vendors, and a webhook of each."""

import asyncio
import json
from itertools import count

from actors.system import run_virtual
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.events import Trace
from crewlet.features.outbound import Poster
from tests.node.conversing import Talk
from tests.node.operated import Operated

from .vendors import TOKENS, VENDORS, Vendors

COMPANY = """
name: Company T
answers: post
api_urls: {github: URL/github, gitlab: URL/gitlab, slack: URL/slack, mattermost: URL/mattermost,
           jira: URL/jira}
routes: [{event: mattermost/*, to: dev}, {event: jira/*, to: dev}]
roles:
  - name: Ada
    kind: human
    manages: [dev]
    contact: {github_login: ada, gitlab_username: ada, slack_user_id: UADA,
              mattermost_user_id: adaid, atlassian_account_id: acc-ada}
  - name: Dev
    contact: {github_login: octo-dev, gitlab_username: octo-dev, slack_user_id: UDEV,
              mattermost_user_id: devid, atlassian_account_id: acc-dev}
    tokens: {github: "${github}", gitlab: "${gitlab}", slack: "${slack}",
             mattermost: "${mattermost}", jira: "${jira}"}
  - {name: Ops}
"""

_numbers = count(100)


def company_at(url, text=COMPANY):
    return parse_company(text.replace("URL", url), env=TOKENS)


def github(event="issue_comment", thread="issue", by="ann", **comment):
    person = {"login": by}
    payload = {
        "action": "created",
        thread: {"number": 7, "title": "Bug", "user": person},
        "comment": {"id": next(_numbers), "body": "@octo-dev why?", "user": person, **comment},
        "repository": {"full_name": "acme/app"},
        "sender": person,
    }
    return "github", {"x-github-event": event, "x-github-delivery": f"d{next(_numbers)}"}, payload


def gitlab(about="issue", event_type="note", **note):
    payload = {
        "object_kind": "note",
        "event_type": event_type,
        "user": {"username": "ann", "id": 5},
        "project": {"path_with_namespace": "acme/app"},
        "object_attributes": {
            "id": next(_numbers),
            "note": "@octo-dev why?",
            "action": "create",
            **note,
        },
        about: {"iid": 7, "title": "Bug"},
    }
    return "gitlab", {"x-gitlab-event": "Note Hook"}, payload


def slack(**more):
    event = {"type": "message", "channel": "C9", "user": "UANN", "text": "<@UDEV> why?"}
    event |= {"ts": "1718.001", "channel_type": "channel", **more}
    return "slack", {}, {"type": "event_callback", "event_id": f"E{next(_numbers)}", "event": event}


def mattermost(post="root"):
    return "mattermost", {}, {"channel_id": "town", "user_id": "ann", "post_id": post, "text": "hi"}


def jira(**comment):
    author = {"accountId": "acc-ann"}
    payload = {
        "webhookEvent": "comment_created",
        "issue": {"key": "APP-7", "fields": {"summary": "Bug"}},
        "comment": {"id": str(next(_numbers)), "body": "why?", "author": author, **comment},
    }
    return "jira", {}, payload


WEBHOOKS = dict(zip(VENDORS, (github, gitlab, slack, mattermost, jira), strict=True))


class Scene(Talk):
    def __init__(self, company):
        super().__init__(MemoryBroker(), company)
        self.vendors = Vendors(lambda: self.node.clock.now())

    async def start(self):
        await self.node.start()
        self.node.parts.features.get(Poster).transport = self.vendors.transport

    async def move(self, id):
        await self.node.stop()
        self.node = self._make_node(id)
        await self.start()

    async def hear(self, webhook, wait_s=3.0):
        vendor, headers, payload = webhook
        headers = {"content-type": "application/json", **headers}
        assert await self.node.edge.hear(
            vendor, headers, json.dumps(payload).encode(), Trace.root()
        )
        await asyncio.sleep(wait_s)

    async def ask(self, verb, **args):
        return await Operated(self.node).ask(verb, **args)

    async def values(self, event_type, key):
        return [event.value(key, str, "") for event in await self.recorded(event_type)]

    @property
    def shown(self):
        return [post.shown for post in self.vendors.posts]


def play(test, company=COMPANY):
    async def main():
        scene = Scene(company_at("http://127.0.0.1", company))
        await scene.start()
        try:
            await test(scene)
        finally:
            await scene.node.stop()

    run_virtual(main)
