"""A yes on an issue to a tool call of the item's agent."""

import pytest

from crewlet.agents.models.scripted import Step
from tests.features.landing.forge.scene import Scene, played


@pytest.mark.certifies(4004)
def test_only_a_yes_with_the_requests_id_releases_a_call(monkeypatch):
    monkeypatch.delattr(Scene, "tools")  # those of its base class need an approval

    async def story(scene, forge):
        issue = await scene.labelled()
        (request,) = await scene.first.ask("todo")
        forge.comment("ada", issue, "crewlet approve")
        await scene.polled()
        await scene.polled()
        assert not scene.written
        assert any("comment `crewlet approve ID`" in one for one in forge.comments(issue))
        forge.comment("ada", issue, f"crewlet approve {request['id']}")
        await scene.polled()
        assert scene.written == [("dev", "ENG-1")]

    played(story, answer=Step("deploy"))
