"""A model drafts a skill, and only a person's acceptance makes it one."""

import asyncio
import json

import pytest

from crewlet.agents.conversation.logged_turn import Position
from crewlet.features.knowledge.skills.drafts import Drafts
from tests.features.knowledge.learning.school import attend, calls, text_of
from tests.node.operated import Operated

from .shelf import DRAFTING, SKILLED, shelve, skill

WRITTEN = json.dumps({"description": "How to: label", "text": "Read first.\u200b\n\nThen label."})


POSITIONS = {}


@pytest.fixture(autouse=True)
def history(monkeypatch):
    """These nodes keep no history of events. `test_on_processes` has one that does."""
    monkeypatch.setattr(Drafts, "_position", lambda _, id: asyncio.sleep(0, (id, POSITIONS[id])))


async def a_turn(school, seat="dev"):
    started_at = school.node.clock.now()
    await school.send("label the crash", calls(("label", {"result": "kind/bug set"})), to=seat)
    id = (await school.bodies("agent_phase_completed"))[-1]["turn_id"]
    POSITIONS[id] = Position(seat=seat, conversation="", started_at=started_at)
    return id


@pytest.mark.certifies(160)
def test_a_draft_from_turns_is_accepted_for_its_seat_and_promoted_for_all():
    async def test(school):
        turn = await a_turn(school)
        school.small.script = [f"```json\n{WRITTEN}\n```"]
        (done,) = await school.ask("skill.draft", name="labels", turns=[turn])
        assert "kind/bug set" in text_of(school.small.seen[-1])
        assert done["target"] == "dev/skill:labels"
        assert "- labels:" not in await school.prompt()
        await school.ask("lesson.accept", id=done["target"])
        assert "- labels: How to: label" in await school.prompt()
        assert "- labels:" not in await school.prompt("triage")
        (shown,) = await school.ask("skill.show", name="labels")
        assert shown["text"].endswith("---\nRead first.\n\nThen label.\n")
        history = {"verb": "page.history", "args": {"page": "skills/labels"}}
        assert (
            turn
            in (await Operated(school.node).ask("state.read", **history))[0]["revisions"][0]["note"]
        )
        assert (await school.ask("skill.promote", name="labels"))[0]["changed"]
        assert not (await school.ask("skill.promote", name="labels"))[0]["changed"]
        assert "- labels:" in await school.prompt("triage")
        assert len(await school.bodies("skill_synthesized")) == 1
        assert len(await school.bodies("skill_promoted")) == 2

    attend(test, DRAFTING)


def test_the_fifth_lesson_for_a_tool_gives_one_draft_that_replaces_them():
    async def test(school):
        school.small.script = [WRITTEN]
        for number in range(6):
            assert len(school.small.seen) == (number > 4)
            await school.ask("lesson.add", handle="dev", text=f"Rule {number}", tool="label")
            await asyncio.sleep(1)
        assert len(school.small.seen) == 1
        edited = skill("dev-label", "In my words.", tools="label")
        await school.ask("lesson.accept", id="dev/skill:dev-label", text=edited)
        assert await school.lessons() == [("active", "Rule 5")]
        assert (await school.ask("skill.ls"))[0]["seats"] == ["dev"]
        await school.send("go", calls(("label", {})))
        assert "In my words." in school.result

    attend(test, DRAFTING)


def test_what_cannot_become_a_draft_is_refused_before_the_request():
    async def test(school):
        async def why(name, *turns):
            return (await school.refused("skill.draft", name=name, turns=turns)).message

        mine, theirs = await a_turn(school), await a_turn(school, "triage")
        await shelve(school, "taken")
        assert "edit its page skills/taken" in await why("taken", mine)
        assert "not a name" in await why("Two Words", mine)
        assert "of one seat" in await why("a", mine, theirs)
        assert not school.small.seen
        assert "not usable" in await why("a", mine)
        assert await school.lessons() == []

    attend(test, DRAFTING)


def test_a_draft_needs_an_auxiliary_model():
    async def test(school):
        found = await school.refused("skill.draft", name="a", turns=[await a_turn(school)])
        assert "auxiliary_model" in found.message

    attend(test, SKILLED)
