"""Later turns store copies of a text. No reader gets them once it has expired."""

import pytest

from crewlet.agents.conversation.memory import carry_over
from crewlet.agents.conversation.memory.history import Metadata, request_messages, user_message
from crewlet.agents.conversation.memory.log_lines import lines_of
from crewlet.agents.conversation.memory.log_state import LogState
from crewlet.agents.conversation.rows import Events, Replaced
from crewlet.agents.conversation.transcripts.listing import turns_page
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.agents.conversation.turn_entries import entries_of
from tests.agents.conversation.talks import DAY_S, GAP, call, play
from tests.agents.conversation.test_kept import HOUR, NOW, turn, work

pytestmark = pytest.mark.certifies(1903)


@pytest.mark.slow
def test_a_text_that_expires_while_a_turn_waits_reaches_no_reader():
    async def test(talk):
        await talk.chat("The code is old-secret", "I have old-secret")
        await talk.pause(29.9 * DAY_S)
        await talk.chat("Use semicolons")
        await talk.chat("Merge it", call("merge"))
        assert "old-secret" in talk.last
        await talk.pause(0.2 * DAY_S)
        talk.steps.append(call("read_more", result="conversation", start=0))
        await talk.answer("no, later")
        assert "old-secret" not in talk.last
        assert GAP in talk.last and talk.last.count("semicolons") == 2
        rows, _ = await turns_page(logs_of(talk.scene.node.parts.agents), "dev", "chat:c", 100)
        ids = [row.turn_id for _, row in rows if isinstance(row, Events)]
        for shown in (list(lines_of(rows)), [entries_of(rows, id, ()) for id in ids]):
            assert "semicolons" in str(shown) and "old-secret" not in str(shown)

    play(test)


@pytest.mark.parametrize("is_compacted", [False, True])
def test_a_turn_that_goes_on_loses_what_has_expired_and_keeps_its_own(is_compacted):
    state = LogState()
    turn(state, NOW, "<old>", *work("<old>"))
    turn(state, NOW + HOUR, "<task>", *work("<step>")[:3])
    if is_compacted:
        summary = user_message("<old>", Metadata(kind="summary", said_at=NOW))
        state.apply(8, Replaced(count=4, messages=(summary, state.messages[2])))
    assert carry_over.expiry(state, NOW + 2 * HOUR, 2 * HOUR) is None
    state.apply(9, carry_over.expiry(state, NOW + 9 * HOUR, 2 * HOUR))
    sent = str(request_messages("", state.messages))
    assert "<old>" not in sent and all(part in sent for part in (GAP, "<task>", "<step>"))
    assert carry_over.expiry(state, NOW + 9 * HOUR, 2 * HOUR) is None
