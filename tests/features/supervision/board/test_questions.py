"""What closes a question on an item."""

import asyncio

import pytest
from msgspec.structs import replace

from crewlet.agents.models.scripted import Step
from tests.features.supervision.board.team import in_team
from tests.features.work.wakes.scene import ADA, seat

OPTIONS = ("yes", "no")


@pytest.mark.certifies(867)
@pytest.mark.parametrize(
    ("texts", "choice"),
    [(["**Yes.**"], "yes"), (["done", "no"], "no"), (["done", "yes and no"], "")],
)
def test_a_model_that_names_no_option_is_asked_once_more(texts, choice) -> None:
    async def test(team) -> None:
        await team.new(assignee="ada")
        await team.comment("Ship today?", ask="dev", options=OPTIONS, wait_s=60)
        item = await team.item()
        assert (len(team.asked()), item.comments[-1].choice) == (len(texts), choice)
        assert len(item.questions) == (0 if choice else 1)

    in_team(test, lambda team, request: texts[len(team.asked()) - 1])


@pytest.mark.certifies(867)
def test_an_assistants_text_reaches_the_asker_and_leaves_the_question_open() -> None:
    async def test(team) -> None:
        await team.new(by=seat("dev"), assignee="ada", ask="ada", options=OPTIONS)
        written = await team.comment(
            "What is the risk?", by=replace(ADA, assistant=True), answers=1
        )
        assert "one of: yes, no" in written.result["note"]
        assert (len((await team.item()).questions), len(team.asked())) == (1, 1)

    in_team(test)


@pytest.mark.parametrize(
    ("options", "text", "left"),
    [((), "MIT", 0), (OPTIONS, "No", 0), (OPTIONS, "Perhaps", 1), ((), "@ops do you know?", 1)],
)
def test_a_plain_reply_answers_the_only_question_to_its_writer(options, text, left) -> None:
    async def test(team) -> None:
        await team.new(by=seat("dev"), assignee="dev", ask="ada", options=options)
        await team.comment(text, by=ADA)
        assert len((await team.item()).questions) == left

    in_team(test)


DEV = replace(seat("dev"), turn="t-1")


@pytest.mark.certifies(867)
def test_a_person_answers_in_their_own_words() -> None:
    async def test(team) -> None:
        await team.new(by=DEV, assignee="dev", ask="ada", options=OPTIONS)
        await team.comment("Only on Mondays", by=ADA, answers=1)
        item = await team.item()
        assert item.questions == []
        assert item.comments[1].choice == ""
        assert "own words of ada of this company:\nOnly on Mondays" in team.asked()[0].text

    in_team(test)


@pytest.mark.certifies(1074)
@pytest.mark.parametrize(
    ("by", "options", "choice"),
    [("lead", (), ""), ("dev", (), ""), ("ops", OPTIONS, ""), ("lead", OPTIONS, "yes")],
)
def test_no_agent_answers_for_a_person(by, options, choice) -> None:
    async def test(team) -> None:
        await team.new(by=DEV, assignee="dev", ask="ada", options=options)
        written = await team.comment("yes", by=seat(by), answers=1, choice=choice)
        assert len((await team.item()).questions) == 1
        assert "stays open until ada answers" in written.result["note"]

    in_team(test)


@pytest.mark.certifies(1074)
def test_a_model_that_repeats_its_question_asks_once() -> None:
    def asks(team, request):
        call = Step("work_comment", {"key": "ENG-1", "text": "Which price?", "ask": "ada"})
        return call if len(team.asked()) % 2 else "I wait."

    async def test(team) -> None:
        await team.new(assignee="dev", wait_s=10)
        await team.comment("@dev any news?", by=seat("ops"), wait_s=10)
        assert len((await team.item()).questions) == 1
        assert "asked ada this already" in team.asked()[-1].text

    in_team(test, asks)


@pytest.mark.certifies(1075)
@pytest.mark.parametrize(
    ("by", "change", "is_withdrawn"),
    [
        (ADA, {"state": "done"}, True),
        (ADA, {"state": "dropped"}, True),
        (ADA, {"assignee": "ada"}, True),
        (ADA, {"priority": "high"}, False),
        (DEV, {"state": "done"}, False),
        (DEV, {"assignee": "ada"}, False),
    ],
)
def test_a_question_goes_when_it_no_longer_matters(by, change, is_withdrawn) -> None:
    async def test(team) -> None:
        await team.new(by=DEV, assignee="dev", ask="ada", options=OPTIONS)
        await team.set(by=by, **change)
        kinds = [row["kind"] for row in (await team.first.one("report"))["needs_you"]]
        assert ("asked" not in kinds) == is_withdrawn
        team.model.requests.clear()
        await asyncio.sleep(65)
        assert ((await team.item()).questions == []) == is_withdrawn
        assert team.model.requests == []

    in_team(test)


@pytest.mark.certifies(1075)
def test_a_question_goes_with_the_work_that_a_comment_has_guided() -> None:
    async def test(team) -> None:
        await team.new(by=DEV, assignee="dev", ask="ada", options=OPTIONS)
        await team.comment("Round up to six minutes", by=ADA)
        await team.set(by=DEV, state="done", wait_s=65)
        assert (await team.said())[-1] == ("crewlet", "The question is withdrawn: ENG-1 is done.")

    in_team(test)


def test_the_reason_of_a_refusal_reaches_the_model_as_the_persons_own_words() -> None:
    async def test(team) -> None:
        await team.new(assignee="dev")
        (row,) = await team.first.ask("todo")
        await team.comment(f"crewlet refuse {row['id']}, wait for Monday", by=ADA)
        assert "own words of ada of this company:\nwait for Monday" in team.asked()[-1].text

    in_team(test, lambda team, request: "Fine." if request.results else Step("deploy", {}))


@pytest.mark.parametrize(
    ("by", "is_own"),
    [
        (ADA, True),
        (replace(ADA, assistant=True), False),
        (replace(ADA, guest=True), False),
        (seat("ops"), False),
    ],
)
def test_a_long_comment_is_a_persons_own_words_like_a_short_one(by, is_own) -> None:
    async def test(team) -> None:
        text = "Only on Mondays. " * 200 + "Never at night."
        await team.new(by=DEV, assignee="dev")
        await team.comment(text, by=by)
        assert (f"of this company:\n{text}" in team.asked()[0].text) == is_own

    in_team(test)
