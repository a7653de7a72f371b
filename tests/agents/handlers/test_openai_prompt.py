"""The exact text of the model's prompt."""

import pytest
from handler_turns import a_turn
from msgspec import structs

from crewlet.agents.builtin_tools import tools_for
from crewlet.agents.prompt import ASKING, HOW, MAX_COLLEAGUES, input_text, system_text
from crewlet.events.bodies import WorkItem
from crewlet.turn import SeatView

pytestmark = pytest.mark.certifies(275)

GOLDEN = """\
Conversation github:o/r#7

## Message from ada, 2026-11-30 09:00:00 UTC
Subject: Broken build
labels: bug, ui
number: 7
repo: o/r

please look"""


def test_the_prompt_is_made_of_company_seat_text_and_metadata() -> None:
    turn = a_turn()
    noise = {"repo": "o/r", "nested": {"a": 1}, "html": "a\nb", "empty": "", "flag": True}
    first = structs.replace(
        turn.events[0], metadata={"number": 7, "labels": ["bug", "ui"], **noise}
    )
    seat = SeatView(handle="dev", name="Developer", unit="Platform", goal="Turn issues into PRs")
    turn = structs.replace(turn, seat=seat, events=(first,))
    assert system_text(turn, "Answer in German.", (), HOW) == (
        "Answer in German.\n\n"
        "You are Developer (handle dev) in Platform at acme.\n\n"
        f"Your goal: Turn issues into PRs\n\n{HOW}"
    )
    assert input_text(turn) == GOLDEN


def test_several_events_give_the_digest_and_the_latest_metadata() -> None:
    turn = a_turn()
    older = structs.replace(turn.events[0], id="e-0", metadata={"old": "fact"})
    merged = structs.replace(turn, events=(older, turn.events[0]), digest="## 2 messages\n\n...")
    assert input_text(merged) == (
        "Conversation github:o/r#7\n\n## 2 messages\n\n...\n\n"
        "What is known of the latest:\nnumber: 7"
    )


def a_seat(handle: str, **more: str) -> SeatView:
    return SeatView(handle=handle, name=handle.upper(), **more)


def test_colleagues_are_listed_with_their_goals() -> None:
    near = [a_seat("qa", unit="Platform", goal="Nothing\nships  broken"), a_seat("ops")]
    system = system_text(a_turn(), "", near, HOW)
    told = f"{ASKING}\n- qa (QA, Platform: Nothing ships broken)\n- ops (OPS)"
    assert system.endswith(f"{HOW}\n\n{told}")
    assert tools_for(near) == tools_for(near[:1])


def test_a_large_company_lists_the_nearest_and_allows_any_handle() -> None:
    near = [a_seat(f"s{n}", goal="x" * 1000) for n in range(500)]
    content = system_text(a_turn(), "", near, HOW)
    assert "- s0 (S0: xxx" in content and f"- s{MAX_COLLEAGUES} " not in content
    assert content.endswith(f"and {500 - MAX_COLLEAGUES} more, by their handles.")
    assert len(content) < 7000
    assert "enum" not in tools_for(near)[1]["function"]["parameters"]["properties"]["handle"]
    exact = near[:MAX_COLLEAGUES]
    assert not system_text(a_turn(), "", exact, HOW).endswith("handles.")


def test_without_colleagues_the_prompt_does_not_mention_asking() -> None:
    assert [tool["function"]["name"] for tool in tools_for(())] == ["reply"]
    assert "a2a_ask" not in system_text(a_turn(), "", (), HOW)


def test_missing_fields_are_left_out() -> None:
    turn = a_turn()
    bare = structs.replace(turn.events[0], metadata={}, subject="", sender="", body="")
    nowhere = structs.replace(turn.conversation, conversation_identity="")
    turn = structs.replace(turn, events=(bare,), conversation=nowhere)
    assert system_text(turn, "", (), HOW) == f"You are Dev (handle dev) at acme.\n\n{HOW}"
    assert input_text(turn) == "## Message, 2026-11-30 09:00:00 UTC"


@pytest.mark.certifies(167)
def test_a_colleagues_question_names_its_work_item() -> None:
    """A question has no conversation; a turn that has one names that instead."""
    turn = a_turn()
    item = WorkItem(backend="jira", id="POC-7", key="POC-7", project="POC")
    nowhere = structs.replace(turn.conversation, conversation_identity="")
    asked = structs.replace(turn, work_item=item, work_item_basis="asked_by", conversation=nowhere)
    assert input_text(asked).startswith("This is about jira POC-7\n\n## ")
    charged = structs.replace(turn, work_item=item, work_item_basis="trigger")
    assert input_text(charged) == input_text(turn)
