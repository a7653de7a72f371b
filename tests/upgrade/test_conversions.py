"""Steps of the migration convert rows that today's code cannot read, and lose no turn to a kill."""

import asyncio
from datetime import timedelta

import msgspec
import pytest

from actors.system import LoopClock, run_virtual
from crewlet.agents.conversation.memory.history import Metadata, user_message
from crewlet.agents.conversation.memory.situation import NOTES
from crewlet.agents.conversation.rows import End, Said, Start
from crewlet.agents.conversation.transcripts.segments import Segments
from crewlet.agents.conversation.transcripts.transcript import LogStorage, Transcript
from crewlet.agents.upgrade import ADD_METADATA
from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.memory import MemoryBroker
from crewlet.features.knowledge.learning.upgrade.copies import TAG_COPIES
from crewlet.features.landing.forge.links import ITEMS, LINKS
from crewlet.features.landing.forge.upgrade import CONVERT_POSTS
from tests.upgrade.steps import run_step

REVIEW = {
    "by": "github:reviewer",
    "at": "2027-01-09T20:11:27Z",
    "place": 2,
    "meaning": "courtesy",
    "is_approval": True,
    "review": 1005,
    "commit": "b6dd4a14",
}
"""An approving review, as 0.11.0 has stored it."""


async def new_store():
    client = MemoryBroker().client("n")
    await client.start()
    return client.store


@pytest.mark.certifies(3514)
def test_a_link_with_a_review_is_readable_after_its_step():
    async def main():
        store = await new_store()
        link = {"place": "c07b", "issue": 1, "pull": 2, "uncopied": [REVIEW]}
        await store.put(LINKS, ITEMS.stored_key("a"), msgspec.json.encode(link))
        await store.put(LINKS, ITEMS.stored_key("broken"), b"[")
        for _ in range(2):
            await run_step(CONVERT_POSTS, store)
        return await ITEMS.get(store, "a")

    (act,) = run_virtual(main).uncopied
    assert (act.effect, act.by, act.thread, act.commit) == ("yes", "github:reviewer", 2, "b6dd4a14")


class Killed(Exception):
    pass


@pytest.mark.certifies(2521)
@pytest.mark.parametrize("appends", range(1, 4))
@pytest.mark.parametrize(
    ("step", "text"),
    [
        (ADD_METADATA, "That tool call could not be read"),
        (TAG_COPIES, "Your lessons for this tool:\n- tone: Be brief. (your own)"),
    ],
    ids=["metadata", "copies"],
)
def test_a_log_whose_only_change_is_stored_before_a_kill_keeps_each_turn(
    step, text, appends, monkeypatch
):
    append = Segments.append
    left = iter(range(appends))

    async def append_or_die(*args):
        if next(left, None) is None:
            raise Killed
        return await append(*args)

    async def main():
        store, clock = await new_store(), LoopClock(asyncio.get_running_loop())
        storage = LogStorage(archive_of(store), clock, timedelta(days=30))
        for said in ("one", "two", text):
            await (log := Transcript(storage, "dev", "chat:ada")).read()
            message = user_message(said, Metadata(kind="hint", topic=NOTES))
            await log.append(Start(at=clock.now()), Said(message=message), End(answer="ok"))
            for erasure in await log.pack() if said != text else ():
                await storage.store.erase(erasure.bucket, erasure.selection, erasure.through)
        with monkeypatch.context() as patch, pytest.raises(Killed):
            patch.setattr(Segments, "append", append_or_die)
            await run_step(step, store)
        await run_step(step, store)
        return [turn.first async for turn in Transcript(storage, "dev", "chat:ada").turns()]

    assert run_virtual(main) == [7, 4, 1]
