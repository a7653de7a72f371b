"""What a turn on an item leaves there: its cost, its answer, and the loop guard's question."""

import asyncio

import pytest

from crewlet.agents.prompt import input_text
from crewlet.storage.statelog.refusals import WriteRefused
from crewlet.turn import ItemCost, Nak, Suspend
from tests.features.approvals.office import Office
from tests.features.work.wakes.scene import ADA, ROOT, in_scene, seat

OTHER = {"dev": "ops", "ops": "dev"}


async def spend(scene, turn):
    async with turn.phase("work") as phase:
        await asyncio.sleep(2)
        phase.add_round("m", input_tokens=90, output_tokens=10, cost_usd=0.25)
    if "fail" in turn.text and turn.attempt == 1:
        return Nak("not yet")
    return Suspend("build") if "long" in turn.text else "done"


def test_each_attempt_is_charged_and_the_next_turn_is_told() -> None:
    async def test(scene) -> None:
        await scene.new(assignee="dev", body="fail", wait_s=20)
        await scene.comment("a long one")
        await scene.first.ask("run.complete", handle="dev", run_id="build", text="built")
        await asyncio.sleep(5)
        assert scene.turns[2].work_item_cost == ItemCost(
            turns=2, tokens=200, cost_usd=0.5, seconds=4
        )
        assert "The item has cost 2 turns, 200 tokens, 0.5000 USD." in input_text(scene.turns[2])
        cost = (await scene.item()).cost
        assert (cost.turns, cost.tokens, cost.cost_usd) == (3, 400, 1.0)

    in_scene(test, spend)


def test_a_cost_that_is_stored_but_refused_counts_once_and_delays_no_turn(monkeypatch) -> None:
    async def test(scene) -> None:
        service = scene.first.node.state_logs
        write, tries = service.write, []

        async def flaky(command, args, **options):
            written = await write(command, args, **options)
            if command.name == "turn" and options["op_id"] not in tries:
                await asyncio.sleep(30)
                tries.append(options["op_id"])
                raise WriteRefused("behind")
            return written

        monkeypatch.setattr(service, "write", flaky)
        await scene.new(assignee="dev")
        await scene.comment("more")
        assert len(scene.turns) == 2 and not tries
        await asyncio.sleep(60)
        assert (len(tries), (await scene.item()).cost.tokens) == (2, 200)

    in_scene(test, spend)


def test_the_cost_of_a_turn_whose_node_died_is_recorded_once_by_the_next(monkeypatch) -> None:
    async def test(scene) -> None:
        await scene.new(assignee="dev")
        monkeypatch.setattr(scene.first.node.state_logs, "write", dies_at_a_cost(scene))
        await scene.comment("more")
        await scene.replace_node("n2")
        assert (await scene.item()).cost.turns == 1
        await asyncio.sleep(300)
        cost = (await scene.item()).cost
        assert (cost.turns, cost.tokens) == (2, 200)
        assert scene.first.node.state_logs.writes["tracker", "applied"] == 2  # each is swept once

    def dies_at_a_cost(scene):
        write = scene.first.node.state_logs.write
        return lambda command, *args, **more: (
            asyncio.Event().wait() if command.name == "turn" else write(command, *args, **more)
        )

    in_scene(test, spend)


@pytest.mark.certifies(370, 375)
def test_a_long_answer_follows_a_progress_comment_in_several_comments() -> None:
    paragraphs = [letter * 20_000 for letter in "\u00e4\u00f6"]

    async def handler(scene, turn):
        await turn.work.comment("ENG-1", "On it.")
        return "\n\n".join(paragraphs)

    async def test(scene) -> None:
        await scene.new(assignee="dev")
        assert [one.text for one in (await scene.item()).comments] == ["On it.", *paragraphs]

    in_scene(test, handler, more="answers: post\n")


def test_an_answer_is_posted_once_and_closes_the_question() -> None:
    async def handler(scene, turn):
        if "yourself" in turn.text:
            await turn.work.comment("ENG-1", "my own words")
            return "my own words"
        return "Use the blue one."

    async def test(scene) -> None:
        await scene.new(by=seat("dev"), assignee="dev")
        await scene.comment("Which?", ask="dev")
        await scene.comment("Say it yourself")
        item = await scene.item()
        assert [(one.by, one.text, one.answers) for one in item.comments[1::2]] == [
            ("dev", "Use the blue one.", 1),
            ("dev", "my own words", 0),
        ]
        assert (item.comment_count, item.questions, len(scene.turns)) == (4, [], 2)

    in_scene(test, handler, more="answers: post\n")


async def hand_over(scene, turn):
    me = turn.seat.handle
    await asyncio.sleep(1)
    if turn.events[-1].metadata["assignee"] == me or "yes" in turn.text:
        state = {"state": "review"} if len(scene.turns) == getattr(scene, "review_at", 0) else {}
        await turn.work.update("ENG-1", assignee=OTHER[me], **state)


@pytest.mark.certifies(296)
@pytest.mark.parametrize("person", [ADA, ROOT], ids=["seat", "operator"])
def test_hand_overs_are_held_at_the_limit_until_a_person_answers_on_the_item(person) -> None:
    async def test(scene) -> None:
        await scene.new(assignee="dev", wait_s=20)
        (row,) = await scene.waiting()
        assert (len(scene.turns), row["waits_for"]) == (1 + 3, "ada")
        (notice,) = (await scene.item()).comments
        assert notice.text.startswith("@ada Agents woke one another 3 times in tracker:ENG-1")
        await scene.comment(f"yes {row['run_id']}", by=seat("lead"))
        assert len(await scene.waiting()) >= 1 and len(scene.turns) == 4
        scene.handler = lambda *_: asyncio.sleep(0, "done")
        await scene.comment(f"yes {row['run_id']}", by=person)
        assert not await scene.waiting()
        held = [e for t in scene.turns[4:] if t.seat.handle == row["handle"] for e in t.events]
        assert "assignee: ops -> dev" in held[0].body

    in_scene(test, hand_over, more="loop_guard: 3\n")


def test_a_change_of_state_resets_the_count() -> None:
    async def test(scene) -> None:
        scene.review_at = 3
        await scene.new(assignee="dev", wait_s=20)
        assert len(scene.turns) == 3 + 1 + 3 and len(await scene.waiting()) == 1

    in_scene(test, hand_over, more="loop_guard: 3\n")


def test_only_an_approvers_comment_approves_a_call() -> None:
    async def handler(scene, turn):
        return (
            "done" if turn.events[0].sender == "operator:root" else await Office.call(scene, turn)
        )

    async def test(scene) -> None:
        await scene.new(by=ADA, assignee="dev")
        (row,) = await scene.waiting()
        await scene.comment(f"crewlet approve {row['run_id']}")
        assert not scene.made
        await scene.comment("crewlet approve", by=ADA)
        assert len(scene.made) == 1

    in_scene(test, handler)
