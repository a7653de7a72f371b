"""The deliveries of each integration, counted over a fleet."""

import asyncio
from datetime import timedelta

import pytest

from tests.features.approvals.office import COMPANY, in_office
from tests.web.api.served import client, token


async def done(office, turn):
    return "done"


@pytest.mark.certifies(187)
def test_any_node_counts_what_became_of_the_deliveries(monkeypatch):
    monkeypatch.setenv("SECRET", "a secret of this test")

    async def test(office):
        await office.first.one("seat.pause", handle="dev")
        for text in ("@dev one", "@dev two", "@dev three"):
            await office.say("bob", text)
        await office.say("bob", "@ada for a person", issue=8)
        await office.first.one("seat.resume", handle="dev")
        await asyncio.sleep(60)
        node = office.nodes[1]
        skips = await node.recorded("notification_skipped")
        last = (await node.recorded("inbound_delivery"))[-1].timestamp
        generic = '{generic: {ci: {header: X-Signature, secret: "${SECRET}"}}, github:'
        await node.one("apply", text=COMPANY.replace("{github:", generic))
        http = client(node, await token(node))
        answer = (await http.get("/integrations")).json()
        assert answer["coverage"]["complete"]
        unused, github = answer["rows"]
        assert (unused["integration"], unused["last_delivery"]) == ("generic/ci", None)
        counts = [github[key] for key in ("deliveries", "woke", "merged", "dropped")]
        assert counts == [4, 3, 2, len(skips)]
        reasons = [one.value("reason", str, "") for one in skips]
        assert reasons
        assert {one["reason"]: one["count"] for one in github["reasons"]} == {
            one: reasons.count(one) for one in reasons
        }
        later = await node.one("history.integrations", since=last + timedelta(seconds=30))
        assert later["rows"][1]["deliveries"] == 0
        assert later["rows"][1]["last_delivery"] == github["last_delivery"] is not None

    in_office(test, done, nodes=("n1", "n2"))
