"""`delegate` runs reading tasks in fresh contexts, within the turn's limits."""

import pytest

from tests.features.knowledge.learning.school import COMPANY, attend, calls, text_of

from .shelf import made, results

DELEGATING = COMPANY.replace("rounds: 8", "rounds: 8, subagents: 2")


def delegate(*tasks):
    return calls(("delegate", {"tasks": list(tasks)}))


def playing(helper, *tasks):
    def model(asked):
        if "You are a helper" in asked.system:
            return helper(asked)
        return "Done." if asked.messages[-1]["role"] == "tool" else delegate(*tasks)

    return [model] * 40


async def statuses(school):
    (batch,) = await school.bodies("subagent_batched")
    return [(one["status"], one["rounds"]) for one in batch["tasks"]]


@pytest.mark.certifies(161)
def test_helpers_see_only_their_task_can_only_read_and_return_a_short_report():
    def helper(asked):
        assert "the secret plan" not in text_of(asked)
        assert "fetch" in asked.tools and not {"label", "merge", "delegate"} & set(asked.tools)
        if asked.messages[-1]["role"] != "tool":
            return calls(("fetch", {"result": "a long page"}), ("label", {}), ("delegate", {}))
        return f"Report on {asked.messages[0]['text']} " + "x" * 5000

    async def test(school):
        await school.send("the secret plan", *playing(helper, "cats", "dogs"))
        (result,) = results(school)
        assert "# Task 1: done\nReport on cats" in result and "Report on dogs" in result
        assert 8000 < len(result) < 8100 and "a long page" not in text_of(school.main.seen[-1])
        assert await statuses(school) == [("done", 2)] * 2
        assert sorted(await made(school)) == ["delegate", "fetch", "fetch"]
        phases = await school.bodies("agent_phase_completed")
        assert sorted(one["phase"] for one in phases) == ["execute", "subagent", "subagent"]
        assert (await school.bodies("agent_turn_completed"))[0]["spend"]["rounds"] == 6

    attend(test, DELEGATING)


def test_a_helper_must_report_in_its_tenth_round():
    async def test(school):
        await school.send("go", *playing(lambda asked: calls(("fetch", {})), "forever"))
        assert await statuses(school) == [("done", 10)]
        assert "your last answer" in school.main.seen[-2].messages[-1]["text"]

    attend(test, DELEGATING)


@pytest.mark.parametrize(
    ("company", "status"),
    [
        (DELEGATING.replace("rounds: 8", "max_tokens: 9000"), "limit"),
        (DELEGATING + "budget: {day: 30k tokens}\n", "budget"),
    ],
    ids=["turn", "budget"],
)
def test_helpers_stop_at_the_turns_limit_and_at_the_budget(company, status):
    async def test(school):
        reads = calls(("fetch", {"result": "word " * 1000}))
        await school.send("go", *playing(lambda asked: reads, "forever"))
        ((ended, rounds),) = await statuses(school)
        assert ended == status and rounds < 10

    attend(test, company)


def test_a_helper_is_shown_the_lessons_for_its_tools():
    def helper(asked):
        last = asked.messages[-1]
        return last["text"] if last["role"] == "tool" else calls(("fetch", {}))

    async def test(school):
        await school.ask("lesson.add", handle="dev", text="Use the mirror", tool="fetch")
        await school.send("go", *playing(helper, "a"))
        assert "Use the mirror" in school.result

    attend(test, DELEGATING)


def test_too_many_tasks_are_refused_and_other_seats_lack_the_tool():
    async def too_many(school):
        await school.send("go", delegate("a", "b", "c"))
        assert "1 to 2 texts" in school.result

    async def lacks_it(school):
        await school.send("go")
        assert "delegate" not in school.main.seen[-1].tools

    attend(too_many, DELEGATING)
    attend(lacks_it, COMPANY)
