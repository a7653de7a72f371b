"""Revoking a credential ends the access that it gave, and a valid one is never called invalid."""

import asyncio

import pytest

from crewlet.common.redaction import redacted
from crewlet.errors import StoreUnavailable
from tests.features.artifacts import served as artifacts
from tests.features.people.identity import people
from tests.features.people.identity.people import code, iam, on, with_session, with_token
from tests.node.operated import on_nodes
from tests.storage.statelog.served import on_fleet
from tests.web.api.served import BASE, OWN, client, token

COMPANY = f"{people.COMPANY}first_admin: ada\n"


@pytest.fixture(autouse=True)
def with_a_dashboard(monkeypatch):
    monkeypatch.setattr("crewlet.node.webhooks.http_ports.DashboardPort.url", BASE)


async def made(node, http, name, **more):
    answer = await http.post("/iam/tokens", json={"name": name, "role": "operator", **more})
    return client(node, answer.json()["rows"][0]["token"])


async def invitation(http, person):
    answer = await http.post("/iam/invitations", json={"person": person})
    return {"code": answer.json()["rows"][0]["url"].partition("#code=")[2]}


async def redeemed(node, link):
    http = client(node)
    await http.post("/session", json=link, headers=OWN)
    return http


async def statuses(*clients):
    await asyncio.sleep(2)
    return [(await one.get("/session")).status_code for one in clients]


ENDINGS = {
    "revoked": lambda node: node.one("token.revoke", name="first"),
    "expired": lambda node: asyncio.sleep(90),
    "logged out": lambda node: iam(node, "end_all", login="ada"),
}


@pytest.mark.certifies(941)
@pytest.mark.parametrize("ending", ENDINGS)
def test_all_that_a_token_made_ends_with_it(ending):
    async def test(one, two):
        first = client(one, await token(one, "first", role="admin", person="ada", days=0.001))
        child = await made(two, first, "child", days=3650)
        logins = [
            child,
            await made(two, child, "grandchild"),
            await made(two, first, "machine", person=""),
            await made(two, first, "bobs", person="bob"),
            await redeemed(two, await invitation(first, "bob")),
        ]
        unused = await invitation(first, "bob")
        assert await statuses(*logins) == [200] * 5
        rows = {row["name"]: row for row in await one.ask("token.ls")}
        await ENDINGS[ending](one)
        assert await statuses(*logins, await redeemed(two, unused)) == [401] * 6
        assert rows["child"]["expires_at"] == rows["first"]["expires_at"]
        assert rows["grandchild"]["made_with"] == "child"
        assert all(row["state"] != "valid" for row in await one.ask("token.ls"))

    on_nodes(test, "n1", "n2", company=COMPANY)


@pytest.mark.certifies(941)
def test_what_an_admin_made_in_a_session_stays_except_unused_invitations():
    async def test(node):
        await iam(node, "add", login="kim", role="admin")
        session = await with_session(node, "kim")
        machine = await made(node, session, "ci", person="")
        joined = await redeemed(node, await invitation(session, "bob"))
        unused = await invitation(session, "ada")
        await iam(node, "set", login="kim", disabled=True)
        assert await statuses(machine, joined, await redeemed(node, unused)) == [200, 200, 401]

    on_nodes(test, company=COMPANY)


def test_a_token_loses_rights_with_its_maker_and_a_chain_is_bounded():
    async def test(node):
        await iam(node, "add", login="kim", role="admin")
        last = await with_token(node, "kim", "admin")
        machine = await made(node, last, "ci", person="")
        for number in range(8):
            last = await made(node, last, f"t{number}")
        assert code(await last.post("/iam/tokens", json={"name": "x"})) == (403, "forbidden")
        await iam(node, "set", login="kim", role="viewer")
        assert (await machine.get("/session")).json()["role"] == "viewer"

    on_nodes(test, company=COMPANY)


@pytest.mark.certifies(941)
def test_a_token_revokes_only_itself_and_what_it_made():
    async def test(node):
        weak = await with_token(node, "bob", "viewer")
        strong = await with_token(node, "bob")
        child = await made(node, strong, "child")
        link = await node.one("dashboard", person="bob", role="viewer")
        viewing = await redeemed(node, {"code": link["url"].partition("=")[2]})
        for http, name, status in (
            (weak, "bob-operator", 403),
            (viewing, "bob-operator", 403),
            (child, "bob-operator", 403),
            (strong, "bob-viewer", 403),
            (strong, "child", 200),
            (weak, "bob-viewer", 200),
            (await with_token(node, "ada", "admin"), "bob-operator", 200),
        ):
            assert (await http.delete(f"/iam/tokens/{name}", headers=OWN)).status_code == status

    on_nodes(test, company=COMPANY)


@pytest.mark.certifies(941)
def test_a_share_ends_with_its_token_also_if_the_name_is_used_again():
    async def test(fleet):
        node = await artifacts.start(fleet)
        await artifacts.publish(node, {"index.html": "x"}, key="k")
        http = client(node, await token(node, "sharer", role="operator"))
        url = (await http.post("/artifacts/k/shares", json={})).json()["url"]
        assert (await node.files.get(url)).status_code == 200
        await node.one("token.revoke", name="sharer")
        await token(node, "sharer", role="operator")
        assert (await node.files.get(url)).status_code == 404
        assert (await node.read("/artifacts/k")).json()["shares"] == []

    on_fleet(test)


def test_a_pasted_token_or_login_link_is_masked_and_not_published():
    async def test(fleet):
        node = await artifacts.start(fleet, "n1", f"{COMPANY}artifacts: true\n")
        secret = await token(node, "leak", role="operator")
        text = f"use {secret} or {(await node.one('invite', person='bob'))['url']}"
        await node.http.post("/work", json={"title": "x", "project": "ENG", "body": text})
        shown = (await (await with_token(node, "bob", "viewer")).get("/work/ENG-1")).json()
        assert shown["body"] == redacted(text) == f"use *** or {BASE}/#code=***"
        assert shown["masked"]
        assert (await artifacts.publish(node, {"a.txt": text})).status_code == 409

    on_fleet(test)


@pytest.mark.certifies(942)
@pytest.mark.parametrize(("has_leader", "status"), [(True, 200), (False, 503)])
def test_a_replaced_leader_does_not_make_a_new_token_invalid(monkeypatch, has_leader, status):
    class Stale:
        """Reads miss the newest rows, and the watch is a second behind."""

        def __init__(self, store):
            self.store = store

        async def get(self, bucket, key):
            return None

        async def put(self, *args):
            if not has_leader:
                raise StoreUnavailable("no majority")
            return await self.store.put(*args)

        async def watch(self, bucket, prefix, heard):
            later = asyncio.get_running_loop().call_later
            return await self.store.watch(bucket, prefix, lambda entry: later(1, heard, entry))

    async def test(one, two):
        stale = Stale(two.node.broker.store)
        monkeypatch.setattr(two.node.api.authenticator, "_store", stale)
        monkeypatch.setattr(two.node.api.authenticator.tokens, "_store", stale)
        http = on(two, await with_token(one, "bob"))
        assert (await http.get("/session")).status_code == status
        assert (await http.post("/acts/dlq.replay", json={"ids": []})).status_code == status

    on_nodes(test, "n1", "n2", company=COMPANY)
