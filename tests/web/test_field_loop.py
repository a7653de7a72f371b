"""Two agents that thank each other through a tracker, with the loop guard turned off."""

import asyncio
from typing import Any

import msgspec
import pytest
from msgspec import Raw

from actors.admin import Caller
from crewlet.node.verbs import VerbDispatcher, operations_of
from crewlet.turn import Turn
from tests.web.scene import Scene, play

pytestmark = pytest.mark.slow

COMPANY = """
name: Company T
notification_rate_limit: %d
loop_guard: 0
roles:
  - {name: Boss, handle: boss, kind: human, contact: {github_login: octo-boss}}
  - {name: Dev, handle: dev, contact: {github_login: octo-dev}}
  - {name: QA, handle: qa, contact: {github_login: octo-qa}}
integrations:
  github: {secret: "${SECRET}"}
"""
OTHER = {"dev": "qa", "qa": "dev"}


def comment(by: str, number: int, mentioned: str = "") -> dict[str, Any]:
    """Build a comment on the issue that mentions `mentioned`."""
    return {
        "action": "created",
        "repository": {"full_name": "octo/site"},
        "issue": {"number": 7, "title": "Thanks", "user": {"login": "octo-boss"}},
        "comment": {
            "id": number,
            "body": f"@octo-{mentioned} thanks!",
            "user": {"login": f"octo-{by}"},
        },
        "sender": {"login": f"octo-{by}"},
    }


class Tracker:
    """A fake GitHub that delivers every comment of a seat as a webhook."""

    def __init__(self) -> None:
        self.comments = 0

    async def say(self, scene: Scene, by: str, mentioned: str) -> None:
        self.comments += 1
        number = self.comments
        status = await scene.signed(
            "github", comment(by, number, mentioned), 0.0,
            x_github_event="issue_comment", x_github_delivery=f"g-{number}",
        )  # fmt: skip
        assert status == 202

    async def reply(self, scene: Scene, turn: Turn) -> None:
        await self.say(scene, turn.seat.handle, OTHER[turn.seat.handle])


async def run_verb(scene: Scene, verb: str, **args: object) -> list[dict[str, Any]]:
    verbs = VerbDispatcher(scene.node.parts, operations_of(scene.node.parts)).verbs()
    rows = verbs[verb].start(Raw(msgspec.json.encode(args)), Caller(1000, "ann"))
    return [msgspec.json.decode(msgspec.json.encode(row)) async for row in rows]


def counted(scene: Scene) -> dict[str, int]:
    return {seat: sum(turn[0] == seat for turn in scene.turns) for seat in OTHER}


@pytest.mark.field("C43")
@pytest.mark.certifies(147)
def test_an_external_loop_is_reported_and_a_pause_ends_it_without_loss() -> None:
    tracker = Tracker()

    async def test(scene: Scene) -> None:
        await tracker.say(scene, "boss", "dev")
        await asyncio.sleep(300)
        assert min(counted(scene).values()) >= 20, "nothing ends it by itself"
        found = {row["code"]: row["text"] for row in await run_verb(scene, "why", handle="dev")}
        assert "qa and it wake each other" in found["loop"]
        assert "crewlet seat pause dev" in found["loop"]
        [snapshot] = await run_verb(scene, "top")
        wakers = {row["handle"]: row["waker"] for row in snapshot["busiest"]}
        assert OTHER.items() >= wakers.items() and wakers
        assert all(row["turns_per_minute"] > 0 for row in snapshot["busiest"])

        await run_verb(scene, "seat.pause", handle="dev")
        await asyncio.sleep(60)
        before = counted(scene)
        await asyncio.sleep(600)
        assert counted(scene) == before, "it stands still"
        assert all(row["code"] != "loop" for row in await run_verb(scene, "why", handle="dev"))
        await tracker.say(scene, "boss", "qa")
        await asyncio.sleep(60)
        assert counted(scene)["qa"] == before["qa"] + 1, "others are served"

        await run_verb(scene, "seat.resume", handle="dev")
        await asyncio.sleep(60)
        assert counted(scene)["dev"] > before["dev"], "what waited is worked: nothing was lost"

    play(COMPANY % 0, test, turn_s=4.0, reply=tracker.reply)


@pytest.mark.field("C43")
@pytest.mark.certifies(109)
def test_the_rate_limit_breaks_a_loop_and_later_messages_get_through() -> None:
    """Turns are nearly instant, so only the rate limit slows the loop."""
    tracker = Tracker()

    async def twice(scene: Scene, turn: Turn) -> None:
        """Reply with two comments, so that the loop grows."""
        if tracker.comments < 500:
            await tracker.reply(scene, turn)
            await tracker.reply(scene, turn)

    async def test(scene: Scene) -> None:
        await tracker.say(scene, "boss", "dev")
        await asyncio.sleep(30)
        assert "rate limit exceeded" in scene.skips()
        turns_before = len(scene.turns)
        await tracker.say(scene, "boss", "dev")
        await asyncio.sleep(30)
        assert len(scene.turns) > turns_before

    play(COMPANY % 1, test, turn_s=0.1, reply=twice)
