"""The links and the cursor of a forge lose their age, and no post comes twice."""

from asyncio import sleep

import pytest

from actors.system import run_virtual
from crewlet.broker.coordination.store import OWNERSHIP, Bucket
from crewlet.broker.memory import MemoryBroker
from crewlet.features.landing.forge.links import LINKS
from crewlet.features.landing.forge.upgrade import KEEP_LINKS
from crewlet.features.landing.polling.upgrade import POLLS
from tests.features.landing.forge.rig import HURRIED, on_github
from tests.features.landing.forge.scene import played
from tests.features.landing.forge.team import working
from tests.features.landing.forge.test_long_pauses import DAY, STOP, said, start, stop
from tests.released.checkout import WITH_ALL_NAMES, checkout
from tests.upgrade.samples.forge_links import prepare
from tests.upgrade.steps import run_step
from tests.upgrade.test_latest_formats import hurried

pytestmark = pytest.mark.certifies(2606)

OLD_LINKS = Bucket("forge", age_s=365 * DAY, log=OWNERSHIP)


@pytest.mark.slow
def test_the_rows_outlast_their_year_and_the_newer_cursor_counts():
    async def main():
        client = MemoryBroker().client("n1")
        await client.start()
        store = client.store
        for key in ("item.1", "thread.p.1", "withheld.p.2", "cursor.a"):
            await store.put(OLD_LINKS, key, b"old")
        await store.put(POLLS, "a", b"newer")
        for _ in range(2):
            await run_step(KEEP_LINKS, store)
        await sleep(400 * DAY)
        return {one.key: one.value for one in await store.list(LINKS)}

    assert run_virtual(main) == {"item.1": b"old", "thread.p.1": b"old", "cursor.a": b"newer"}


@pytest.mark.slow
def test_a_link_without_wordings_repeats_neither_its_description_nor_its_copies():
    async def story(scene, forge):
        issue = forge.open_issue("ada", "Add it")
        forge.comment("ada", issue, "In the description")
        forge.label("ada", issue, "crewlet")
        await sleep(400)
        forge.comment("ada", issue, "Read")
        await sleep(400)
        for one in await scene.host.store.list(LINKS, "wordings."):
            await scene.host.store.delete(LINKS, one.key)
        await stop(scene)
        forge.comment("ada", issue, STOP)
        await start(scene, after_days=35)
        assert await said(scene) == ["Read", STOP]

    played(story)


@pytest.mark.real
@pytest.mark.long
def test_the_threads_of_the_last_release_go_on(tmp_path):
    code = checkout(tmp_path / "code", WITH_ALL_NAMES)
    with on_github(tmp_path) as forge, working(forge, env=hurried(code)) as team:
        (key, _, _, head), (dropped, issue) = prepare(team)
        team.stop()
        forge.status(head, "success")
        forge.edit_issue("ada", issue, state="open")
        team.use(HURRIED)
        team.start()
        team.until_state(key, "done")
        team.wait(lambda: "While it was closed" in str(team.comments(dropped)))
        team.after_polls()
        assert team.comments(key).count("Thanks!") == 1
        assert str(team.comments(dropped)).count("While it was closed") == 1
        assert "In the description" not in str(team.comments(dropped))
        assert "forge_cursor_missing" not in team.log.read_text()
