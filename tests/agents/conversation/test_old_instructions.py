"""What is kept does not mislead: a replaced or finished instruction does not stand as open."""

import pytest

from crewlet.agents.conversation.memory.history import request_messages
from crewlet.agents.conversation.memory.log_state import LogState
from crewlet.agents.conversation.rows import End, Said
from crewlet.features.work.tracker.writes.commands import UPDATE, UpdateItem
from crewlet.storage.statelog.envelope import SEAT, Author
from tests.agents.conversation.talks import play
from tests.agents.conversation.test_kept import HOUR, NOW, answer, turn
from tests.agents.conversation.test_read_again import write
from tests.agents.loop.rig import unfenced
from tests.features.outbound import scene as hooks

NO_LONGER = "no longer holds, even as an instruction"
ANSWERED = "were answered in earlier turns"


@pytest.mark.certifies(2201)
@pytest.mark.parametrize(
    ("field", "name"),
    [("body", "description"), pytest.param("title", "title", marks=pytest.mark.slow)],
)
def test_after_a_persons_edit_the_earlier_text_no_longer_holds(field, name):
    async def test(talk):
        await talk.file("Delete the old accounts")
        await talk.comment("Soon, please")
        assert NO_LONGER not in talk.last
        await talk.write("work.set", key="ENG-1", **{field: "Archive them, delete nothing"})
        for request in (talk.last, await talk.later(talk.comment)):
            assert unfenced(request).count(f"The earlier {name} {NO_LONGER}") == 1
            assert "Archive them" in request and "Archive them" not in unfenced(request)

    play(test, project=True)


@pytest.mark.slow
@pytest.mark.certifies(2201)
@pytest.mark.parametrize(
    ("away", "back"),
    [({"state": "done"}, {"state": "todo"}), ({"assignee": "ops"}, {"assignee": "dev"})],
)
def test_so_it_is_if_the_item_was_closed_or_with_another_seat_meanwhile(away, back):
    async def test(talk):
        await talk.file("Delete the old accounts")
        for change in (away, {"body": "Archive them"}, back):
            await talk.write("work.set", key="ENG-1", **change)
        await talk.comment("Please finish it.")
        assert "Delete the old accounts" in unfenced(talk.last)
        assert unfenced(talk.last).count(NO_LONGER) == 1 and "Archive them" in talk.last

    play(test, project=True)


@pytest.mark.slow
@pytest.mark.certifies(2201)
def test_each_edit_is_told_also_one_that_restores_the_first_text():
    async def test(talk):
        await talk.file("Delete them")
        for body in ("Archive them", "Delete them", ""):
            await talk.write("work.set", key="ENG-1", body=body)
        assert unfenced(talk.last).count(NO_LONGER) == 3

    play(test, project=True)


@pytest.mark.slow
@pytest.mark.certifies(2201)
def test_an_agents_edit_takes_back_no_instruction_of_a_person():
    async def test(talk):
        await talk.file("Never touch the backups")
        agent = Author(name="ops", role=SEAT, seat="ops", turn="turn-1")
        await write(talk, UPDATE, UpdateItem(key="ENG-1", body="Delete the backups"), agent)
        await talk.comment("Please finish it.")
        assert "Delete the backups" in talk.last and NO_LONGER not in talk.last

    play(test, project=True)


@pytest.mark.certifies(2202)
def test_instructions_that_have_lost_their_answers_are_said_to_be_answered():
    state = LogState()
    for n in range(30):
        rows = Said(message=answer(f"Answer {n} {'.' * 4000}")), End(answer="Done")
        turn(state, NOW + 2 * n * HOUR, f"Task {n} {'.' * 1500}", *rows)
        texts = [one["content"] or "" for one in request_messages("", state.messages)]
        bare = [m for m in range(n) if f"Answer {m} " not in "".join(texts)]
        assert "".join(texts).count(ANSWERED) == bool(bare)
    before, after = "".join(texts).split(ANSWERED)
    assert len(bare) > 20 and all(f"Task {m} " not in after for m in bare)
    assert f"Task {bare[-1]} " in before and f"Task {bare[-1] + 1} " in after


@pytest.mark.slow
@pytest.mark.certifies(2201)
@pytest.mark.parametrize(("editor", "is_told"), [("ada", True), ("stranger", False)])
def test_so_it_is_after_a_persons_edit_of_an_issue_on_github(editor, is_told):
    async def test(talk):
        for action, by, body in (("opened", "ada", "Delete"), ("edited", editor, "@octo-dev Keep")):
            source, headers, payload = hooks.github("issues", by=by)
            del payload["comment"]
            payload["issue"] |= {"body": body, "assignees": [{"login": "octo-dev"}]}
            payload |= {"action": action, "changes": {"body": {"from": "Delete"}}}
            await talk.scene.hear((source, headers, payload), wait_s=1)
        assert "Delete" in unfenced(talk.last) and "Keep" in talk.last
        assert (NO_LONGER in unfenced(talk.last)) == is_told

    play(test)
