"""On Plane, a yes to a colleague approves nothing, and a handler gets its plain text."""

import asyncio
import uuid

import httpx2
import pytest

from actors.system import run_virtual
from crewlet.events import types
from crewlet.web import make_app
from tests.features.approvals.office import Office
from tests.web.scene import Scene

ADA, BOB, DEV, ITEM = (str(uuid.UUID(int=number)) for number in (1, 2, 3, 4))
COMPANY = f"""
name: Company T
roles:
  - {{name: Ada, kind: human, manages: [dev], contact: {{plane_user_id: "{ADA}"}}}}
  - {{name: Bob, kind: human, contact: {{plane_user_id: "{BOB}"}}}}
  - {{name: Dev, contact: {{plane_user_id: "{DEV}"}}}}
  - {{name: Ops}}
integrations: {{plane: {{secret: "${{SECRET}}"}}}}
"""


async def say(office, text, *people):
    tags = "".join(
        f'<mention-component entity_identifier="{one}"></mention-component>' for one in people
    )
    id = str(uuid.UUID(int=10 + len(office.turns)))
    data = {"id": id, "issue": ITEM, "actor": ADA, "comment_html": f"<p>{tags} {text}</p>"}
    payload = {"event": "issue_comment", "action": "created", "data": data}
    payload["activity"] = {"actor": {"id": ADA}}
    transport = httpx2.ASGITransport(app=make_app(office.first.node.edge))
    async with httpx2.AsyncClient(transport=transport, base_url="http://node") as client:
        await asyncio.sleep(1)
        assert await Scene(office.first.node, client).signed("plane", payload, 5) == 202


@pytest.mark.parametrize(
    ("people", "approves"),
    [
        ([BOB], False),
        ([DEV], True),
        pytest.param([DEV, BOB], False, marks=pytest.mark.slow),
        pytest.param([], True, marks=pytest.mark.slow),
    ],
)
@pytest.mark.certifies(2255)
def test_only_a_yes_without_a_colleagues_mention_approves(people, approves):
    async def handler(office, turn):
        is_comment = turn.events[-1].type == types.EXTERNAL_NOTIFICATION
        return "done" if is_comment and len(office.turns) > 1 else await office.call(turn)

    async def main():
        office = Office(COMPANY, handler)
        async with office.stack:
            await office.start("n1")
            await say(office, "ship", DEV)
            assert office.turns[0].events[0].body.strip() == "ship"
            await say(office, await office.yes(), *people)
            assert bool(office.made) == approves
            assert bool(await office.waiting()) != approves

    run_virtual(main)
