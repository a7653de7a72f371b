"""A lesson is what a person meant to teach, and they are told if it is less."""

import asyncio

import pytest

from tests.features.knowledge.learning.school import attend, calls, text_of
from tests.features.outbound.scene import github


@pytest.mark.certifies(1927)
def test_a_description_teaches_nothing():
    async def test(school):
        body = "@octo-dev fix it.\n\nRemember: do not touch the tests."
        await school.write("work.new", title="Crash", project="ENG", assignee="dev", body=body)
        vendor, headers, payload = github("issues", by="ada")
        del payload["comment"]
        payload["issue"]["body"] = body
        await school.hear((vendor, headers, payload | {"action": "opened"}), 10)
        await school.write("work.set", key="ENG-1", body=f"{body} Really.", comment="Changed.")
        await school.write("work.comment", key="ENG-1", text="@triage look")
        await school.write("work.new", title="Which?", project="ENG", ask="dev", body=body)
        await asyncio.sleep(10)
        assert "do not touch the tests" in text_of(school.main.seen[0])
        assert await school.lessons() == []

    attend(test)


@pytest.mark.certifies(1927)
def test_the_model_is_told_that_a_refusal_taught_nothing():
    async def test(school):
        await school.send("Merge it", calls(("merge", {})))
        (row,) = await school.ask("todo")
        await school.ask("run.answer", handle="dev", run_id=row["id"], text="no: remember: Ask.")
        await asyncio.sleep(10)
        assert await school.lessons() == []
        assert "crewlet lesson add" in text_of(school.main.seen[-1])

    attend(test)


@pytest.mark.certifies(1928)
def test_one_undo_takes_back_a_lesson_that_was_said_twice():
    async def test(school):
        for _ in range(2):
            await school.send("remember: Use tabs.")
        (row,) = await school.ask("lesson.ls")
        await school.ask("lesson.undo", id=row["id"])
        assert await school.lessons() == []

    attend(test)


@pytest.mark.certifies(1928)
def test_adding_a_lesson_again_makes_it_the_latest():
    async def test(school):
        changed = []
        for text in ("Use tabs.", "Use spaces.", "Use tabs.", "Use tabs."):
            changed += [
                one["changed"] for one in await school.ask("lesson.add", handle="dev", text=text)
            ]
            await asyncio.sleep(1)
        prompt = await school.prompt()
        assert prompt.index("Use spaces.") < prompt.index("Use tabs.")
        assert changed == [True, True, True, False]

    attend(test)


@pytest.mark.certifies(1928)
@pytest.mark.parametrize(
    ("text", "kept", "notice"),
    [
        ("Use this.\n```\nx\n```", ["Use this."], "without the code block"),
        ("Use this.\r\n\r\n    x", ["Use this."], "without the code block"),
        ("Use this.\n> x", ["Use this."], "without the code block"),
        ("Run ```make``` first.", [], "is not among them"),
        ("\n```\nx\n```", [], "is not among them"),
        ("\nremember: ".join("abcdefghijk"), list("abcdefghij"), "is not among them"),
        ("Use tabs.\n\nFix this:\n```\nx\n```", ["Use tabs."], ""),
    ],
)
def test_what_a_lesson_lacks_is_told(text, kept, notice):
    async def test(school):
        await school.send(f"remember: {text}")
        assert sorted(one for _, one in await school.lessons()) == kept
        request = text_of(school.main.seen[0])
        assert notice in request and ("Tell them so" in request) == bool(notice)

    attend(test)
