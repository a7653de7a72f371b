"""Empty values in the call of a model or an MCP client erase nothing; `clear` does."""

import json

import pytest

from crewlet.framework.domains.tools import AssistantTools
from tests.agents.sessions import call
from tests.features.work.tracker.test_on_a_node import in_a_turn
from tests.storage.statelog.served import USING, on_fleet

pytestmark = pytest.mark.certifies(338)

ITEM = {
    "body": "Steps.",
    "assignee": "ops",
    "due": "2027-03-31",
    "parent": "ENG-1",
    "labels": ["ui"],
    "priority": "urgent",
}
TEXTS = ("assignee", "body", "due", "parent", "title", "project", "comment")


async def as_model(turn, name, **arguments):
    session = await turn.desk.agents.open_session(turn)
    return json.loads((await session.call(call(name, "c1", **arguments))).text)


async def fields_of(turn):
    item = await turn.work.get("ENG-2")
    return {name: item.get(name) for name in ITEM}


def with_item(work):
    async def run(turn):
        await turn.work.create("Parent")
        await turn.work.create("Part", **ITEM)
        await work(turn)

    in_a_turn(run)


def test_placeholders_change_nothing_of_an_item():
    async def work(turn):
        before = await fields_of(turn)
        for number, placeholders in enumerate(
            [
                dict.fromkeys((*TEXTS, "labels", "blocked_by", "priority", "take", "clear")),
                dict.fromkeys((*TEXTS, "priority", "if_match", "clear"), ""),
                dict.fromkeys(TEXTS, "null"),
                {"body": " ", "labels": {"add": [""], "remove": None, "set": []}},
                {"due": "undefined", "labels": [], "followers": {}, "clear": []},
                {"body": None, "exact_values": True},
            ]
        ):
            state = ("doing", "review")[number % 2]
            reply = await as_model(turn, "work_update", key="ENG-2", state=state, **placeholders)
            assert reply["state"] == state and "`clear`" in reply["ignored"], placeholders
            assert await fields_of(turn) == before, placeholders
        assert (await as_model(turn, "work_list", project=None, limit=None, order=""))["items"]
        assert not (await as_model(turn, "work_list", text="null"))["items"]

    with_item(work)


def test_clear_and_pythons_none_erase():
    async def work(turn):
        for wrong, words in [
            ({"clear": ["title"]}, "takes a list of: assignee"),
            ({"clear": [["due"]]}, "takes a list of: assignee"),
            ({"clear": ["due"], "due": "2027-01-01"}, "both given and in `clear`"),
        ]:
            assert words in (await as_model(turn, "work_update", key="ENG-2", **wrong))["message"]
        reply = await as_model(turn, "work_update", key="ENG-2", clear=["due", "body"], due=None)
        await as_model(turn, "work_update", key="ENG-2", labels={"set": []})
        await turn.work.update("ENG-2", assignee=None)
        left = {name for name, value in (await fields_of(turn)).items() if value}
        assert left == {"parent", "priority"} and "ignored" not in reply

    with_item(work)


def test_placeholders_of_an_assistant_change_nothing_of_a_page():
    async def test(fleet):
        node = (await fleet.start(company=USING)).node
        tools = AssistantTools(node.parts.domains, "ann", of_turn=False)

        async def called(name, **arguments):
            result = await tools.call(name, arguments)
            assert not result.failed, result.text
            return json.loads(result.text)

        fields = {"body": "One. Two.", "owner": "dev", "review_by": "2027-03-31"}
        page = (await called("page_write", title="Notes", space="eng", **fields))["id"]
        empty = {"body": "", "title": "", "owner": None, "review_by": None, "parent": ""}
        edits = [{"old": " Two.", "new": ""}]
        await called("page_write", page=page, version=1, edits=edits, exact_values=True, **empty)
        found = await called("page_get", page=page, version=None)
        assert {name: found[name] for name in fields} == fields | {"body": "One."}
        await called("page_write", page=page, version=found["version"], clear=list(fields))
        found = await called("page_get", page=page)
        assert not any(found.get(name) for name in fields)

    on_fleet(test)
