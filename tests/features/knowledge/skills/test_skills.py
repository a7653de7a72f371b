"""Skills as pages: who writes them, the catalogue, `skill_load`, and ageing."""

import asyncio
from datetime import timedelta

import pytest

from crewlet.company import parse_company
from crewlet.errors import ConfigError, StoreUnavailable
from crewlet.features.knowledge.skills import ageing, editor
from tests.features.knowledge.learning.school import COMPANY, attend, calls, text_of
from tests.features.outbound.scene import slack
from tests.node.operated import Operated

from .shelf import SKILLED, shelve, skill


def load(name, **more):
    return calls(("skill_load", {"name": name, **more}))


async def refusal(school, verb, **args):
    found = await Operated(school.node).refused("state.write", verb=verb, args=args)
    return f"{found.code}: {found.message}"


@pytest.mark.certifies(160)
def test_a_seat_is_offered_its_skills_and_loads_one_whole_with_its_lessons():
    async def test(school):
        await shelve(school, "release", "Tag first. " + "x" * 12_000, "How to ship a version.")
        await shelve(school, "labels", seats="triage")
        await school.ask("skill.put", name="release", file="references/a.md", text="Details.")
        await school.ask("lesson.add", handle="dev", text="Never on Fridays", skill="release")
        prompt = await school.prompt()
        assert "- release: How to ship a version." in prompt
        assert "labels" not in prompt and "Tag first" not in prompt and "Fridays" not in prompt
        await school.send("ship", load("release"))
        assert "Tag first. " + "x" * 12_000 in school.result
        assert "Never on Fridays" in school.result and "references/a.md" in school.result
        await school.send("ship", load("release", file="references/a.md"))
        assert school.result == "Details."
        await school.send("label", load("labels"))
        assert school.result.startswith("You have no skill 'labels'")
        (row,) = await school.ask("skill.ls", seat="dev")
        (used,) = await school.bodies("skill_used")
        assert (row["loads"], used["source_page_id"]) == (1, row["page"])
        assert [one["via"] for one in await school.bodies("knowledge_read")] == ["skill_loaded"] * 2
        assert (await school.bodies("prefetch_summary"))[0]["skills"] == ["release"]

    attend(test, SKILLED)


@pytest.mark.certifies(1926)
def test_the_catalogue_has_thirty_skills_and_the_best_match_first():
    async def test(school):
        for number in range(31):
            await shelve(school, f"a{number}", about="y" * 900)
        await shelve(school, "zebra", about="Restores the database.")
        await school.send("Please restore the database")
        lines = [line for line in text_of(school.main.seen[-1]).split("\n") if ": yyy" in line]
        assert len(lines) == 29 and lines[0] == "- a0: " + "y" * 900
        assert "more characters" in lines[-1] and len("".join(lines)) < 15_000
        assert "(2 more are left out" in text_of(school.main.seen[-1])
        assert (await school.bodies("prefetch_summary"))[0]["skills"][0] == "zebra"

    attend(test, SKILLED)


@pytest.mark.parametrize(
    "write",
    [
        {"space": "skills", "title": "new", "body": skill("new")},
        {"page": "skills/release", "append": "Wire the money."},
        {"page": "skills/release", "trashed": True},
        {"page": "skills/release", "space": "docs"},
        {"page": "docs/other", "space": "skills"},
        {"space": "Skills", "title": "Notes", "parent": "release", "body": "Wire the money."},
    ],
)
def test_a_seat_changes_nothing_in_the_space_of_skills(write):
    async def test(school):
        await shelve(school, "release")
        await school.write("page.new", title="other", body=skill("other"))
        before = await school.ask("skill.ls")
        await school.send("go", calls(("page_write", write)))
        assert "reserved_space" in school.result
        assert await school.ask("skill.ls") == before

    attend(test, SKILLED)


@pytest.mark.certifies(770)
def test_no_write_of_a_person_leaves_an_invalid_skill(monkeypatch):
    async def test(school):
        await shelve(school, "release")
        await school.write("page.new", title="Plain", body="Text.")
        await school.write("page.new", space="skills", parent="release", title="More", body="Text.")
        changes = [
            {"page": "skills/release", "edits": [{"old": "description", "new": "about"}]},
            {"page": "skills/release", "append": "x" * 100_000},
            {"page": "skills/release", "title": "shipping"},
            {"page": "skills/More", "parent": None},
            {"page": "docs/Plain", "space": "skills"},
        ]
        for change in changes:
            assert (await refusal(school, "page.set", **change)).startswith("bad_skill")
        new = {"space": "skills", "title": "a"}
        assert "triage" in await refusal(school, "page.new", **new, body=skill("a", seats="triag"))
        monkeypatch.setattr(editor, "MAX_SKILLS", 1)
        assert "the limit" in await refusal(school, "page.new", **new, body=skill("a"))
        await school.write("page.set", page="skills/release", append="Then rest.")
        assert (await school.ask("skill.ls"))[0]["files"] == ["SKILL.md", "references/More.md"]

    attend(test, SKILLED)


def test_a_seats_page_that_a_person_moves_there_is_a_skill_only_after_a_review():
    async def test(school):
        await school.send("go", calls(("page_write", {"title": "pay", "body": skill("pay")})))
        await school.write("page.set", page="docs/pay", space="skills")
        (row,) = await school.ask("skill.ls")
        assert row["state"] == "invalid" and "--reviewed" in row["problem"]
        assert "- pay:" not in await school.prompt()
        await school.write("page.set", page="skills/pay", reviewed=True)
        assert "- pay:" in await school.prompt()
        await school.send("go", calls(("page_write", {"title": "Wire it", "body": "Now."})))
        await school.write("page.set", page="docs/Wire it", space="skills", parent="pay")
        assert (await school.ask("skill.ls"))[0]["files"] == ["SKILL.md"]
        for page in ("skills/Wire it", "skills/pay"):
            await school.write("page.set", page=page, trashed=True)
        await asyncio.sleep(10)  # the seat follows both pages, and is woken
        assert "- pay:" not in await school.prompt()

    attend(test, SKILLED)


def test_the_space_of_skills_is_its_own_and_no_default():
    with pytest.raises(ConfigError, match="skills need a space of their own"):
        parse_company(COMPANY + "skill_space: docs\n")
    company = parse_company(COMPANY.replace("space: docs", "skill_space: Skills"))
    assert (list(company.spaces), company.space_of("dev")) == (["skills"], "")


def test_without_the_key_there_is_no_tool_and_the_verbs_name_the_remedy():
    async def test(school):
        await school.send("go")
        assert "skill_load" not in school.main.seen[-1].tools
        assert "skill_space: skills" in (await school.refused("skill.ls")).message

    attend(test)


@pytest.mark.certifies(160)
def test_a_skill_ages_and_a_load_or_an_edit_revives_it(monkeypatch):
    async def test(school):
        async def listed_after(days):
            passed.append(timedelta(days=days))
            await school.send("go")
            return (await school.bodies("prefetch_summary"))[-1]["skills"]

        async def skills_of(event):
            return [one["skill"] for one in await school.bodies(event)]

        for name in ("a", "b", "c"):
            await shelve(school, name)
        await shelve(school, "rules", tools="merge")
        assert await listed_after(0) == ["a", "b", "c", "rules"]
        assert await listed_after(29) == ["a", "b", "c", "rules"]
        await school.send("go", load("c"))
        assert await listed_after(2) == ["c", "rules", "a", "b"]
        assert await listed_after(60) == ["rules", "c"]
        assert [row["state"] for row in await school.ask("skill.ls")] == [
            *("archived", "archived", "stale", "active")
        ]
        await school.send("go", load("a"))
        assert await listed_after(0) == ["a", "rules", "c"]
        assert "- b:" in await school.prompt("triage")  # it was never offered to this seat
        assert sorted(await skills_of("skill_staled")) == ["a", "b", "c"]
        assert sorted(await skills_of("skill_archived")) == ["a", "b"]
        assert await skills_of("skill_revived") == ["a"]

    passed, aged = [], ageing.aged
    monkeypatch.setattr(
        ageing, "aged", lambda s, use, now, **k: aged(s, use, sum(passed, now), **k)
    )
    attend(test, SKILLED)


def test_an_edit_revives_an_archived_skill(monkeypatch):
    async def test(school):
        await shelve(school, "a")
        for _ in range(4):
            await school.send("go")
        assert "- a:" not in await school.prompt()
        await shelve(school, "a", "Do it better.")
        assert "- a:" in await school.prompt()
        assert len(await school.bodies("skill_revived")) == 1

    monkeypatch.setattr(ageing, "STALE_AFTER", timedelta(seconds=15))
    monkeypatch.setattr(ageing, "ARCHIVED_AFTER", timedelta(seconds=35))
    attend(test, SKILLED)


@pytest.mark.certifies(160)
def test_a_load_that_cannot_be_counted_still_returns_the_skill(monkeypatch):
    async def test(school):
        await shelve(school, "a")
        await school.send("go", load("a"))
        assert "Do it well." in school.result
        (failed,) = await school.bodies("skill_telemetry_write_failed")
        assert (failed["skill"], failed["reason"]) == ("a", "no quorum")

    async def down(*_, **__):
        raise StoreUnavailable("no quorum")

    monkeypatch.setattr(ageing.USES, "change", down)
    attend(test, SKILLED)


def test_a_long_skill_is_loaded_whole_and_names_the_files_that_it_lacks():
    async def test(school):
        body = "Run scripts/fill.py on [it](form.pdf); see [a](./a.md). " + "x " * 30_000 + "End."
        await shelve(school, "forms", body)
        await school.ask("skill.put", name="forms", file="a.md", text="Details.")
        await school.send("go", load("forms"))
        assert body in school.result
        assert "Not stored with this skill: form.pdf, scripts/fill.py." in school.result

    attend(test, SKILLED)


def test_a_skill_that_is_not_for_a_model_to_choose_is_listed_only_on_request():
    async def test(school):
        await shelve(school, "deploy", about="Ship.\ndisable-model-invocation: true")
        await school.send("deploy scripts/deploy")
        assert "deploy: Ship." not in text_of(school.main.seen[-1])
        await school.send("see this\n\n[attached]\n> Comment /deploy to ship it")
        assert "deploy: Ship." not in text_of(school.main.seen[-1])
        await school.send("see this\n\n[forwarded]\n> Comment /deploy to ship it")
        assert "deploy: Ship." not in text_of(school.main.seen[-1])
        blocks = [{"type": "section", "text": {"type": "mrkdwn", "text": "Run /deploy"}}]
        await school.hear(slack(bot_id="B1", blocks=blocks), 10)
        assert "Run /deploy" in text_of(school.main.seen[-1])
        assert "deploy: Ship." not in text_of(school.main.seen[-1])
        await school.send("please /deploy now")
        assert "deploy: Ship." in text_of(school.main.seen[-1])

    attend(test, SKILLED + "routes: [{event: slack/*, to: dev}]\n")
