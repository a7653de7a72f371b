"""What a model is told is what the node then does."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from crewlet.agents.programs.prompt import role_text
from crewlet.company import parse_company
from crewlet.features.landing.checks.machine.hint import TAG_PREFIX
from crewlet.features.supervision.board.wording import result_of
from crewlet.features.work.tracker.agents.briefing import briefing_for_item
from crewlet.features.work.tracker.results import CommentView
from crewlet.testing import Step
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import PUSH, call, claim, run
from tests.node.callers.office import COMPANY, Office, ask
from tests.node.callers.test_answers import PERSON, say_yes

pytestmark = pytest.mark.certifies(1986)

WITH_ITEMS = COMPANY.replace("name: lead,", "name: lead, manages: [dev],") + "project: ENG\n"


def write(office, verb, **args):
    return office.verb("state.write", verb=verb, args=args)


@pytest.mark.parametrize("conversation", ["", "c"], ids=["task", "chat"])
def test_a_model_whose_answer_is_shown_is_never_sent_to_a_tool(conversation):
    async def around(call, turn):
        if turn.seat.handle == "lead" and conversation:
            for_programs.append(role_text(turn, "", posted=False, workspace=False))
        return await call(turn)

    async def story():
        await asyncio.gather(office.request(conversation=conversation), say_yes(office, "lead"))

    for_programs = []
    office = Office(WITH_ITEMS, lead=[ask("dev"), PERSON, "42"], dev=["42"])
    office.around = around
    office.play(story)
    told = [one.text for one in office.requests if one.seat == "lead"]
    assert len(told) == 3
    assert not any("People outside" in text for text in told + for_programs)


def test_a_lead_is_warned_of_a_part_without_a_change_only_where_that_waits():
    async def around(call, turn):
        for merge in ("auto", "ask", "off"):
            workspace = f"workspace: {{repo: /app, check: make, merge: '{merge}'}}"
            told = str(briefing_for_item(parse_company(WITH_ITEMS + workspace), turn))
            warned[merge] = "ask for findings" in told and "waits for a person" in told

    async def story():
        await write(office, "work.new", title="Find out why, and fix it", assignee="lead")
        await asyncio.sleep(5)

    warned = {}
    office = Office(WITH_ITEMS)
    office.around = around
    office.play(story)
    assert warned == {"auto": True, "ask": True, "off": False}


def test_a_model_is_told_that_the_end_of_an_item_without_a_parent_will_not_wake_it():
    async def story():
        await office.request(conversation="c")
        alone, part = office.requests[-1].results
        assert "its closing will not" in alone and "closing" not in part
        await write(office, "work.set", key="ENG-1", state="done")
        await asyncio.sleep(10)
        assert len(office.requests) == 3

    item = {"title": "Fix it", "assignee": "ada"}
    steps = [Step("work_create", item), Step("work_create", item | {"parent": "ENG-1"})]
    office = Office(WITH_ITEMS, lead=[*steps, "Filed."])
    office.play(story)


def test_a_model_is_told_that_an_item_for_itself_starts_no_turn():
    async def story():
        await office.request(conversation="c")
        await asyncio.sleep(10)
        free, blocked = office.requests[-1].results
        assert "Do it in this turn" in free and "this turn" not in blocked
        assert len(office.requests) == 3

    item = {"title": "Fix it", "assignee": "lead"}
    steps = [Step("work_create", item), Step("work_create", item | {"blocked_by": ["ENG-1"]})]
    office = Office(WITH_ITEMS, lead=[*steps, "Filed."])
    office.play(story)


@pytest.mark.real
@pytest.mark.parametrize("is_changed", [True, False])
def test_a_goal_reads_the_words_about_the_merged_commit(is_changed):
    seats = {"lead": {"repo": "none"}, "dev": {"check": "sh check.sh", "merge": "auto"}}
    with embedded(seats, answers=None) as shop:
        goal = shop.file("lead", "Planned.")
        shop.after(goal)
        part = shop.file("dev", run("echo , > a"), PUSH, "Commas.", "Commas.", parent=goal)
        shop.after(part)
        shop.plans[part] = [run("echo ';' > a"), PUSH] * is_changed + [claim(), "Last words."]
        comment = call("work_comment", key=part, text="Finish it")
        shop.call("send", handle="lead", text=shop.task(comment, "Said."))
        shop.after(goal, 2)
        told = shop.requests[goal][-1]
        assert "Last words." in told
        assert shop.branch(part)["head"][:7] in told
        assert ("Commas." in told) is not is_changed


@pytest.mark.real
@pytest.mark.parametrize("dev", [{"check": "sh check.sh"}, {"repo": "none"}])
def test_a_goal_keeps_the_answer_of_a_part_beside_later_unasked_ones(dev):
    with embedded({"lead": {"repo": "none"}, "dev": dev}, answers=None) as shop:
        goal = shop.file("lead", "Planned.")
        shop.after(goal)
        work = [run("echo , > a"), PUSH, "Commas."] * ("check" in dev)
        part = shop.file("dev", *work, "Commas.", parent=goal)
        shop.after(part)
        for turn, (state, words) in enumerate([("review", "Soon."), ("done", "Last words.")], 2):
            shop.plans[part] = [call("work_update", key=part, state=state), words]
            comment = call("work_comment", key=part, text=f"Finish it, {turn}")
            shop.call("send", handle="lead", text=shop.task(comment, "Said."))
            shop.after(part, turn)
        shop.after(goal, 2)
        told = shop.requests[goal][-1]
        assert told.index("Commas.") < told.index("Last words.")


@pytest.mark.real
@pytest.mark.parametrize("cause", ["change", "comment for another", "new task"])
def test_a_goal_keeps_the_answer_of_a_part_unless_that_was_asked_for_another(cause):
    with embedded({"lead": {"repo": "none"}, "dev": {"repo": "none"}}, answers=None) as shop:
        goal = shop.file("lead", "Planned.")
        shop.after(goal)
        part = shop.file("dev", "Commas.", parent=goal)
        shop.after(part)
        shop.plans[part] = [call("work_update", key=part, state="done"), "Last words."]
        if cause == "change":
            shop.write("work.set", key=part, state="review")
        elif cause == "new task":
            shop.write("work.set", key=part, body="Use semicolons.")
        else:
            shop.write("work.comment", key=part, text="@ada this looks right to me")
        shop.after(goal, 2)
        told = shop.requests[goal][-1]
        assert "Last words." in told
        assert ("Commas." in told) is (cause != "new task")


@pytest.mark.certifies(1987)
def test_closed_items_are_listed_latest_first():
    def page(asked):
        text = asked.results[-1]
        return json.loads(text[text.index("{") : text.rindex("}") + 1])

    async def listed(**args):
        office.scripts["lead"] = [Step("work_list", args), "Seen."]
        await office.request()
        found = page(office.requests[-1])
        return [int(one["key"][4:]) for one in found["items"]], found.get("next")

    async def story():
        for _ in range(5):
            await write(office, "work.new", title="Do", assignee="ada")
        for number in (2, 1, 3):
            await write(office, "work.set", key=f"ENG-{number}", state="done")
        first, after = await listed(state="done", limit=2)
        assert first == [3, 1]
        assert await listed(state="done", after=after) == ([2], None)
        assert await listed(state="closed", order="priority") == ([1, 2, 3], None)
        assert await listed() == ([4, 5], None)

    office = Office(WITH_ITEMS)
    office.play(story)


def test_a_merged_part_is_not_called_unmerged():
    hint = "This is not merged yet: it needs an approval. Comment `crewlet approve` to merge."
    comments = [
        CommentView(number=1, by="dev", at="", text="Fixed.", turn="t"),
        CommentView(number=2, by="crewlet", at="", text=hint, turn=f"{TAG_PREFIX}0"),
        CommentView(number=3, by="crewlet", at="", text="Merged."),
    ]
    told = result_of(SimpleNamespace(key="ENG-2", assignee="dev", comments=comments, history=[]))
    assert told == "On ENG-2, dev wrote:\n> Fixed.\n\nOn ENG-2, crewlet wrote:\n> Merged."
