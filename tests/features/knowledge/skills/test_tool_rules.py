"""A skill or a lesson for a tool is shown at its call, before the call is made."""

import pytest

from crewlet.agents.conversation.compaction import with_short_results
from crewlet.features.knowledge.skills.tool_rules import (
    CALL_AGAIN_NOTICE,
    RULES_ELSEWHERE_NOTICE,
    Rule,
    _unread_by_model,
)
from tests.features.knowledge.learning.school import attend, calls

from .shelf import SKILLED, made, results, shelve

LABEL = ("label", {"result": "labelled"})


@pytest.mark.certifies(161, 771)
def test_no_call_of_the_first_answer_is_made_and_the_next_one_is():
    async def test(school):
        await shelve(school, "labels", "Use kind/bug.", tools="lab* other")
        other = ("label", {"result": "another"})
        await school.send("go", calls(LABEL, other, ("fetch", {})), calls(LABEL), conversation="c")
        shown, second, fetched, labelled = results(school)
        assert "Use kind/bug." in shown and shown.endswith(CALL_AGAIN_NOTICE)
        assert (second, fetched, labelled) == (
            f"{RULES_ELSEWHERE_NOTICE}\n\n{CALL_AGAIN_NOTICE}",
            "ok",
            "labelled",
        )
        assert await made(school) == ["fetch", "label"]
        blocked = await school.bodies("phase.tool_skill_blocked")
        assert [(one["tool"], one["skills"]) for one in blocked] == [("label", ["labels"])] * 2
        assert [one["via"] for one in await school.bodies("knowledge_read")] == ["skill_injected"]
        await school.send("more", calls(other), conversation="c")
        assert school.result == "another"  # the last turn is still in the context
        await shelve(school, "labels", "Use kind/crash.", tools="label")
        await school.send("more", calls(LABEL), conversation="c")
        assert "Use kind/crash." in school.result

    attend(test, SKILLED)


def test_a_lesson_for_a_tool_needs_no_skills_and_comes_before_the_approval():
    async def test(school):
        await school.ask("lesson.add", handle="dev", text="Wait for CI", tool="merge", key="ci")
        await school.send("go", calls(("merge", {})))
        assert "Wait for CI" in school.result
        assert await school.ask("run.ls") == []
        assert (await school.bodies("phase.tool_skill_blocked"))[0]["lessons"] == ["dev/ci"]

    attend(test)


def test_a_reply_beside_a_withheld_call_is_not_sent():
    async def test(school):
        await shelve(school, "labels", tools="label")
        await school.send("go", calls(LABEL, ("reply", {"text": "Labelled."})), calls(LABEL))
        assert results(school)[1].startswith("not sent")
        assert await made(school) == ["label"]

    attend(test, SKILLED)


def test_a_loaded_skill_and_that_of_another_seat_hold_nothing_back():
    async def test(school):
        await shelve(school, "mine", tools="*")
        await shelve(school, "theirs", tools="label", seats="triage")
        await school.send("go", calls(("skill_load", {"name": "mine"})), calls(LABEL))
        assert await made(school) == ["skill_load", "label"]

    attend(test, SKILLED)


def test_after_a_compaction_the_text_is_shown_again():
    rules = [Rule(text="Check CI. " * 50)]
    shown = {
        "role": "tool",
        "tool_call_id": "1",
        "content": f"{rules[0].text}\n\n{CALL_AGAIN_NOTICE}",
    }
    answer = {"role": "assistant", "content": ""}
    assert _unread_by_model([answer, shown, answer], rules) == ([], [])
    assert _unread_by_model(with_short_results([answer, shown, answer]), rules) == (rules, rules)
