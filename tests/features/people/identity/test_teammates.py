"""One invitation adds a teammate, and the founder stays the founder."""

import asyncio

import pytest

from tests.features.people.identity.people import iam, with_session
from tests.features.people.identity.test_revocation import COMPANY, redeemed, with_a_dashboard  # noqa: F401
from tests.node.operated import on_nodes


async def session_of(node, link):
    http = await redeemed(node, {"code": link["url"].partition("=")[2]})
    found = (await http.get("/session")).json()
    return found.get("person"), found.get("seat"), found["role"]


@pytest.mark.parametrize(
    ("login", "role", "seat"),
    [("kim", "operator", "kim"), ("kim.lee", "admin", "kim-lee"), ("kim", "viewer", None)],
)
def test_an_invitation_makes_the_login_and_the_seat(login, role, seat):
    async def test(node):
        new = {"person": login, "name": "Kim Lee", "role": role}
        answer = await (await with_session(node, "ada")).post("/iam/invitations", json=new)
        (link,) = answer.json()["rows"]
        assert await session_of(node, link) == (login, seat, role)
        assert "only on the node's own machine" in link["warnings"][-1]

    on_nodes(test, company=COMPANY)


@pytest.mark.parametrize(
    "wrong",
    [{"person": "dev"}, {"person": "bob"}, {"person": "K m"}, {"email": "ada@example.com"}],
)
def test_a_refused_invitation_leaves_no_person_and_no_seat(wrong):
    async def test(node):
        await node.refused("invite", **{"person": "kim", "name": "Kim", **wrong})
        assert len((await iam(node, "ls"))["people"]) == 2
        assert len(node.node.parts.company.seats) == 4

    on_nodes(test, company=COMPANY)


def test_the_terminal_is_the_first_admins_unless_it_names_another():
    senders = []

    async def turn(turn):
        senders.extend(event.sender for event in turn.events)

    async def test(node):
        assert await session_of(node, await node.one("dashboard")) == ("ada", "ada", "admin")
        assert (await session_of(node, await node.one("dashboard", person="bob")))[0] == "bob"
        new = {"title": "x", "project": "ENG", "assignee": "me"}
        await node.one("state.write", verb="work.new", args=new)
        item = await node.one("state.read", verb="work.show", args={"key": "ENG-1"})
        assert item["assignee"] == "ada"
        await node.one("send", handle="dev", text="x")
        await node.one("send", handle="dev", text="y", sender="cron")
        await asyncio.sleep(10)
        assert senders == ["ada", "cron"]
        await iam(node, "set", login="bob", role="admin")
        await iam(node, "set", login="ada", disabled=True)
        assert (await session_of(node, await node.one("dashboard")))[0] == "bob"

    on_nodes(test, company=COMPANY, turn=turn)
