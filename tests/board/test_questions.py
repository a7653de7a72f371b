"""What closes a question on an item."""

from __future__ import annotations

import pytest

from tests.board.team import in_team
from tests.wakes.scene import ADA, seat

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
def test_an_answer_without_a_choice_reaches_the_asker_and_leaves_the_question_open() -> None:
    async def test(team) -> None:
        await team.new(by=seat("dev"), assignee="ada", ask="ada", options=OPTIONS)
        written = await team.comment("What is the risk?", by=ADA, answers=1)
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
