"""The node knows which requests to people a chat or a task waits on."""

import asyncio
from pathlib import Path

import pytest

from actors.admin import Refused
from crewlet.cli.common.open_requests import lines_of, only_question
from crewlet.testing import Step
from crewlet.turns.runs.publication import MERGE
from tests.node.callers.office import Office, ask

pytestmark = pytest.mark.certifies(1980)

PERSON = Step("ask_person", {"question": "May I?"})


@pytest.mark.parametrize(
    ("scripts", "askers"),
    [
        ({"lead": [PERSON]}, ["lead"]),
        ({"lead": [ask("dev"), PERSON], "dev": ["42"]}, ["lead"]),
        ({"lead": [[ask("dev"), ask("qa")]], "dev": [PERSON], "qa": [PERSON]}, ["dev", "qa"]),
        ({"lead": [ask("dev")], "dev": [ask("qa")], "qa": [PERSON]}, ["qa"]),
        ({"lead": [ask("dev")], "dev": [ask("qa"), PERSON], "qa": ["42"]}, ["dev"]),
    ],
    ids=["own", "after a reply", "two colleagues", "end of a chain", "middle of a chain"],
)
def test_a_chat_and_its_task_have_their_own_requests_and_no_others(scripts, askers):
    async def story():
        tasks = {}
        for name in ("one", "two"):
            (sent,) = await office.verb("send", handle="lead", text="Price?", conversation=name)
            tasks[name] = sent["event_id"]
            await asyncio.sleep(5)
        shown = []
        for name, id in tasks.items():
            rows = await office.verb("seat.requests", handle="lead", conversation=f"chat:{name}")
            of_task = await office.verb("seat.requests", handle="lead", event_id=id)
            assert sorted(rows, key=str) == sorted(of_task, key=str)
            assert sorted(row["handle"] for row in rows) == askers
            assert all(row["tasks"] == [id] for row in rows)
            shown += [row["id"] for row in rows]
        assert sorted(shown) == sorted(row["id"] for row in await office.verb("todo"))
        with pytest.raises(Refused, match="give either"):
            await office.verb("seat.requests", handle="lead")

    office = Office(**{seat: steps * 2 for seat, steps in scripts.items()})
    office.play(story)


@pytest.mark.certifies(1982)
@pytest.mark.parametrize(
    "kinds", ["", "approval", "loop", "question approval", "question question"]
)
def test_only_a_single_question_takes_a_line(kinds):
    assert only_question([{"kind": "question"}])
    assert only_question([{"kind": kind} for kind in kinds.split()]) is None


@pytest.mark.certifies(1982)
def test_a_request_to_merge_takes_no_line_from_a_question():
    merge = {"kind": "approval", "tool": MERGE}
    assert only_question([merge, {"kind": "question"}, merge]) == {"kind": "question"}
    assert only_question([merge]) is None


def test_a_long_question_is_cut_and_cannot_control_the_terminal():
    row = {"kind": "question", "handle": "dev", "id": "-a b", "text": "\x1b[2J\n" + "x" * 9000}
    question, cut, how = lines_of(row, Path("/d"))
    assert question.startswith("dev asks: \\x1b[2J\n  xx") and len(question) < 3100
    assert "`crewlet run show dev --data /d -- '-a b'`" in cut
    assert how.endswith("`crewlet answer --data /d -- '-a b' TEXT`")
