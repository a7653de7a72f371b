"""On a server of the operator, a migration that lacks permissions names them before it begins."""

import asyncio
import json

import nats
import pytest

from tests.end_to_end.commands import nats_server, node_file
from tests.upgrade.deployment import CURRENT, Deployment, role
from tests.upgrade.formats import FORMATS, LAST_OF_FORMAT_3
from tests.upgrade.test_refusals import broker_state, refused_start

pytestmark = [pytest.mark.real, pytest.mark.certifies(2522)]

SUBJECTS = '["crewlet.>", "dlq.crewlet.>", "_ASK.>", "_INBOX.>", "$KV.>", "$JS.>"]'
DENIED = '["$JS.API.STREAM.UPDATE.*", "$JS.API.STREAM.PURGE.KV_crewlet_ownership"]'
USERS = f"""
authorization {{ users: [
  {{user: admin, password: p}}
  {{user: guide, password: p, permissions: {{publish: {SUBJECTS}, subscribe: {SUBJECTS}}}}}
  {{user: narrow, password: p, permissions: {{publish: {{deny: {DENIED}}}}}}}
] }}
"""


@pytest.mark.parametrize("stored", [FORMATS[0], LAST_OF_FORMAT_3], ids=str)
def test_all_missing_permissions_are_named_and_nothing_changes(stored, code_of, tmp_path, cleanup):
    url = cleanup.enter_context(nats_server(tmp_path / "server", more=USERS))
    company = Deployment(tmp_path / "company", role("dev"), code_of(stored), cleanup)

    def url_of(user):
        return url.replace("//", f"//{user}:p@")

    def as_user(user):
        return node_file(company, f"stream: {{type: nats, url: '{url_of(user)}'}}\n")

    node = company.up(*as_user("admin"))
    node.call("seat.pause", handle="dev")
    node.send("dev", "waiting")
    node.stop()
    before = asyncio.run(broker_state(url_of("admin")))
    company.code = CURRENT

    said = refused_start(company, *as_user("narrow"))

    assert "may not publish to $JS.API.STREAM.UPDATE." in said
    for stream in ("CREWLET_AGENT", "CREWLET_DLQ", "CREWLET_EVENTS"):
        assert f"$JS.API.STREAM.UPDATE.{stream}, " in said
    assert "$JS.API.STREAM.PURGE.KV_crewlet_ownership. The migration has changed nothing" in said
    assert asyncio.run(broker_state(url_of("admin"))) == before
    company.up(*as_user("guide")).call("seat.resume", handle="dev")
    company.wait_for("end", "dev")


def test_a_stream_without_rollups_is_refused_until_it_has_them(code_of, tmp_path, cleanup):
    url = cleanup.enter_context(nats_server(tmp_path / "server"))
    company = Deployment(tmp_path / "company", role("dev"), code_of(LAST_OF_FORMAT_3), cleanup)
    settings = node_file(company, f"stream: {{type: nats, url: '{url}'}}\n")

    async def set_rollups(allowed):
        async with await nats.connect(url) as client:
            info = await client.request("$JS.API.STREAM.INFO.KV_crewlet_ownership")
            config = json.loads(info.data)["config"] | {"allow_rollup_hdrs": allowed}
            body = json.dumps(config).encode()
            await client.request("$JS.API.STREAM.UPDATE.KV_crewlet_ownership", body)

    company.up(*settings).stop()
    company.code = CURRENT
    asyncio.run(set_rollups(False))
    before = asyncio.run(broker_state(url))

    assert "KV_crewlet_ownership has allow_rollup_hdrs False" in refused_start(company, *settings)

    assert asyncio.run(broker_state(url)) == before
    asyncio.run(set_rollups(True))
    company.up(*settings)
