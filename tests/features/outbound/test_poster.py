"""Notices over real connections, the text of posts, and the keys of the company file."""

import asyncio
import json

import pytest
from httpx2 import MockTransport, Response

from actors.system import LoopClock
from crewlet.company import check_text, parse_company
from crewlet.company.sections.answers import TOKENS as TOKEN_KEYS
from crewlet.company.sections.answers import Posting
from crewlet.features.outbound import Poster
from crewlet.features.outbound.connection import server_of
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.failure import PostFailed

from .scene import COMPANY, company_at
from .vendors import LOSE, TOKENS, Vendors

MENTIONS = {
    "github:acme/app#7": "@ada",
    "gitlab:acme/app!7": "@ada",
    "slack:C9:1718.001": "<@UADA>",
    "mattermost:town:root": "@ada",
    "jira:APP-7": "[~accountid:acc-ada]",
}


@pytest.fixture(autouse=True)
def no_proxy(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")


def with_poster(test, company=COMPANY):
    async def main(url):
        built = company_at(url, company)
        await test(Poster(lambda: built, LoopClock(asyncio.get_running_loop())), vendors)

    vendors = Vendors()
    with vendors.serving() as url:
        asyncio.run(main(url))


@pytest.mark.real
def test_a_notice_mentions_its_people_and_is_posted_once_for_a_key() -> None:
    async def test(poster, vendors) -> None:
        for conversation in MENTIONS:
            vendors.faults = [LOSE]
            first = await poster.post("dev", conversation, "look", key="k", mention=["ada"])
            again = await poster.post("dev", conversation, "look", key="k", mention=["ada"])
            assert (first.posted, first.retry, again.posted) == (False, True, True)
        assert [post.shown for post in vendors.posts] == [f"{m} look" for m in MENTIONS.values()]
        assert "no github token" in (await poster.post("ops", "github:a/b#1", "x", key="k")).reason
        vendors.refuse["/issues/"] = Response(404, json={"message": "Not Found"})
        assert (await poster.post("dev", "github:acme/app#7", "x", key="d")).posted
        assert vendors.posts[-1].path == "discussion"

    with_poster(test)


@pytest.mark.real
def test_a_direct_message_uses_a_chat_that_both_seats_have() -> None:
    async def test(poster, vendors) -> None:
        assert (await poster.direct("dev", "ada", "look", key="k")).posted
        assert [(post.vendor, post.path) for post in vendors.posts] == [
            ("mattermost", "devid__adaid")
        ]
        assert not (await poster.direct("dev", "ops", "look", key="k")).posted

    with_poster(test, COMPANY.replace(", slack_user_id: UADA", ""))


@pytest.mark.real
@pytest.mark.certifies(373)
def test_a_token_follows_no_redirect_and_no_name_leaves_its_path() -> None:
    async def test(poster, vendors) -> None:
        for conversation in ("github:../..#1", "github:a/b?x=#1", "mattermost:../x", "jira:../A-1"):
            assert "cannot post" in (await poster.post("dev", conversation, "x", key="k")).reason
        assert not vendors.requests
        with (other := Vendors()).serving() as url:
            vendors.refuse[""] = Response(307, headers={"location": f"{url}/github/x"})
            receipt = await poster.post("dev", "github:acme/app#7", "x", key="k")
        assert "api_urls.github" in receipt.reason and not other.requests

    with_poster(test)


@pytest.mark.certifies(373)
def test_an_event_of_a_self_hosted_server_needs_its_url_in_the_file() -> None:
    place = Destination(vendor="gitlab", item="a/b#1", site="git.octo.example")
    with pytest.raises(PostFailed, match="names no server"):
        server_of(Posting(), place)
    assert server_of(Posting(urls={"gitlab": "http://127.0.0.1"}), place) == "http://127.0.0.1"


@pytest.mark.real
@pytest.mark.parametrize(
    ("url", "token", "mention"),
    [
        ("https://jira.octo.example", "personal-token", "[~acc-ada]"),
        ("https://jira.octo.example", "dev:password", "[~acc-ada]"),
        ("https://api.atlassian.com/ex/jira/1", "scoped-token", "[~accountid:acc-ada]"),
        ("https://octo.atlassian.net", "dev@x.test:token", "[~accountid:acc-ada]"),
    ],
)
def test_only_jira_cloud_mentions_by_account_id(url, token, mention) -> None:
    def jira(request):
        sent.append(request.content)
        return Response(200, json={})

    async def main():
        company = parse_company(COMPANY.replace("URL/jira", url).replace("URL", url), env=env)
        poster = Poster(lambda: company, LoopClock(asyncio.get_running_loop()))
        poster.transport = MockTransport(jira)
        await poster.post("dev", "jira:APP-7", "look", key="k", mention=["ada"])

    sent, env = [], TOKENS | {"jira": token}
    asyncio.run(main())
    assert json.loads(sent[-1])["body"] == f"{mention} look"


def test_the_scopes_named_for_slack_allow_a_direct_message() -> None:
    assert "im:write" in TOKEN_KEYS["slack"].about


HEAD = 'name: O\nanswers: post\nintegrations: {github: {secret: "${slack}"}}\n'


@pytest.mark.parametrize(
    ("rest", "told"),
    [
        ("roles: [{name: A, contact: {github_login: a}}]", "has no github token"),
        ("roles: [name: A]\nroutes: [{event: github/*, to: a}]", "has no github token"),
        ('roles: [{name: A, tokens: {github: "${github}"}}]', "contact.github_login"),
        ("roles: [{name: A, contact: {github_login: a}, tokens: {github: x}}]", "${NAME}"),
        (
            'roles: [{name: A, contact: {atlassian_account_id: a}, tokens: {jira: "${jira}"}}]',
            "api_urls",
        ),
        ("roles: [name: A]\napi_urls: {jira: octo.example}", "not a valid URL"),
    ],
)
def test_check_finds_what_a_post_would_lack(rest, told) -> None:
    (problem,) = check_text(HEAD + rest, env=TOKENS)
    assert told in problem.message


def test_the_innermost_level_decides_and_tokens_are_secrets() -> None:
    units = "units: [{name: U, answers: record, roles: [name: B, {name: C, answers: post}]}]"
    company = parse_company(f"{HEAD}roles: [name: A]\n{units}", env=TOKENS)
    assert company.posting.seats == {"a", "c"}
    company = company_at("http://127.0.0.1")
    assert set(TOKENS.values()) <= set(company.secrets())
    assert "token-of" not in repr(company.posting)
