"""What the merge states of a company with a forge cost."""

import json

import pytest

from crewlet.features.supervision.merge_states import cache, feature
from crewlet.framework.merge_states import MergeStates
from tests.explorers.consent.story import Story
from tests.features.landing.forge.scene import played
from tests.features.landing.forge.test_following import submit


@pytest.mark.certifies(3512, 3589)
def test_the_states_take_no_request_to_the_forge():
    async def story(scene, forge):
        await submit(scene)
        await scene.polled()
        forge.comment("ada", 1, "Wait")
        for _ in range(24):
            forge.label("ada", forge.open_issue("ada", "Add it"), "crewlet")
        await scene.polled()
        keys = [one.key for one in await scene.items()]
        states = scene.host.find(MergeStates)
        states._in_use().cache.forget()
        before = forge.reads.total(), len(forge.writes)
        listed, shown = await states.of(keys), await states.of(["ENG-1"])
        assert len(listed) == 25 and "ada wrote" in shown["ENG-1"].cause
        assert (forge.reads.total(), len(forge.writes)) == before > (0, 0)

    played(story)


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.certifies(4003)
def test_the_first_list_after_a_start_or_a_revision_reads_no_state(monkeypatch):
    monkeypatch.setattr(feature, "MANY_ITEMS", 2)
    read, real = [], cache.read_states

    async def counting(host, keys, *rest, **options):
        read.extend(keys)
        await real(host, keys, *rest, **options)

    monkeypatch.setattr(cache, "read_states", counting)

    def expect_read_ahead(story):
        story.wait(2)
        assert len(read) == 3
        read.clear()
        assert all(one["merge"] for one in story.read("work.ls")[0]["items"]) and not read

    with Story("auto") as story:
        for _ in range(3):
            story.file("ada", assignee="bob")
        read.clear()
        story.world.run(story.world.restart(is_killed=False))
        expect_read_ahead(story)
        company = json.loads((story.world.folder / "company.yaml").read_text())
        story.read("apply", text=json.dumps(company | {"mission": "Sell"}))
        expect_read_ahead(story)
