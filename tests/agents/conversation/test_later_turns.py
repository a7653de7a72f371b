"""A later request has what was said, or names the gap."""

import asyncio

import pytest

from tests.agents.conversation.talks import (
    AGENT,
    DAY_S,
    FILTERED,
    GAP,
    OPENAI,
    call,
    document,
    play,
)
from tests.agents.loop.rig import unfenced
from tests.doubles import Failure

pytestmark = pytest.mark.slow

each_handler = pytest.mark.parametrize("handler", [AGENT, OPENAI], ids=["agent", "openai"])


@pytest.mark.quick
@pytest.mark.certifies(1900, 1901)
def test_a_correction_during_a_turn_stays_an_order():
    async def test(talk):
        await talk.file(document("task", 1500), call("look", size=7000))
        await talk.comment("Use semicolons")
        request = await talk.later(talk.comment)
        assert "task-end" in unfenced(request) and "Use semicolons" in unfenced(request)
        assert "xxx" not in request and GAP not in request

    play(test, project=True)


@each_handler
@pytest.mark.certifies(1900)
def test_a_chat_has_a_document_and_a_draft_days_later(handler):
    async def test(talk):
        await talk.chat(document("pasted", 20_000), document("draft", 9000))
        for number in range(22):
            await talk.chat(f"More {number}")
        await talk.pause(3 * DAY_S)
        await talk.chat("Quote both")
        assert document("pasted", 20_000) in talk.last and document("draft", 9000) in talk.last

    play(test, handler=handler)


@pytest.mark.certifies(1900)
def test_a_stopped_task_is_there_to_go_on_with():
    async def test(talk):
        await talk.chat(document("task", 1500), call("look"))
        await talk.stop()
        await talk.chat("Go on")
        assert "task-end" in talk.last and "did not finish" in talk.last

    play(test)


@pytest.mark.certifies(1900)
def test_questions_comments_and_refused_calls_stay_with_their_answers():
    async def test(talk):
        texts = [document(name, 1100) for name in "abcdefg"]
        question, answer, refused, reason, comment, brief, talk.colleague = texts
        await talk.chat("Work", call("ask_person", question=question), call("merge", why=refused))
        await talk.answer(answer)
        await talk.answer(f"no, {reason}")
        await talk.chat(
            "Ask", call("comment", text=comment), call("a2a_ask", handle="ops", brief=brief)
        )
        request = await talk.later(talk.chat)
        assert [text[0] for text in texts if text not in request] == []
        assert [text for text in texts if text in unfenced(request)] == [answer, reason]

    play(test)


@pytest.mark.certifies(1901)
def test_a_strangers_remembered_text_stays_fenced():
    async def test(talk):
        await talk.on_github(document("stranger", 30_000), by="ann")
        await talk.on_github("Use semicolons")
        request = await talk.later(talk.on_github)
        assert document("stranger", 30_000) in request and "stranger-" not in unfenced(request)
        assert "Use semicolons" in unfenced(request)

    play(test)


@pytest.mark.certifies(1902)
@pytest.mark.parametrize(
    "summary", ["They talked.", Failure(400, "content_filter")], ids=["empty", "failed"]
)
def test_compaction_keeps_the_task_and_its_correction(summary):
    async def test(talk):
        talk.summary = summary
        await talk.chat("Export with commas")
        await talk.chat("Use semicolons")
        await talk.chat("Go on", *(call("look", query=f"{n}" * 4000) for n in range(9)))
        await asyncio.sleep(30)
        assert talk.summaries
        for request in (talk.last, await talk.later(talk.chat)):
            assert unfenced(request).index("commas") < unfenced(request).index("semicolons")

    play(test, context=8000)


@pytest.mark.certifies(1902)
def test_a_task_above_a_quarter_of_the_context_keeps_its_start_and_its_end():
    async def test(talk):
        steps = (call("look", query=f"{n}" * 3000) for n in range(9))
        await talk.chat(document("task", 9000), *steps)
        await asyncio.sleep(30)
        assert all(part in talk.last for part in ("task-start", "task-end", GAP))
        assert talk.last.count("word ") > 1400

    play(test, context=8000)


@pytest.mark.certifies(1902)
def test_unfinished_turns_do_not_fill_a_small_context():
    async def test(talk):
        for number in range(6):
            await talk.chat(document(f"task{number}", 9000), call("look"))
            await talk.stop()
        await talk.chat("Go on")
        assert "Go on" in talk.last and "task5-end" in talk.last and not talk.vendor.refused

    play(test, context=8000)


@pytest.mark.certifies(1903)
def test_a_seat_without_tools_reads_on_in_a_gap():
    async def test(talk):
        await talk.chat(FILTERED)
        await talk.chat(f"{document('a', 5000)} the middle {document('b', 20_000)}")
        assert "read_more" not in talk.tools
        await talk.chat(document("c", 9000))
        assert GAP in talk.last and "the middle" not in talk.last and "read_more" in talk.tools
        await talk.chat("Look it up", call("read_more", result="conversation", start=0))
        assert "the middle" in talk.last

    play(test, context=8000, tools=[])


@pytest.mark.certifies(1903)
def test_an_expired_chat_says_so():
    async def test(talk):
        await talk.chat("The code is 4711")
        await talk.pause(31 * DAY_S)
        await talk.chat("What was the code?")
        assert "4711" not in talk.last and "expired" in talk.last

    play(test)


@pytest.mark.certifies(1904)
def test_an_item_of_forty_days_is_read_again():
    async def test(talk):
        await talk.file(document("task", 1500))
        await talk.comment("Use semicolons")
        for number in range(4):
            await talk.pause(20 * DAY_S)
            await talk.comment(f"Ping {number}")
            assert f"Ping {number}" in talk.last
            assert talk.last.count("task-end") == talk.last.count("Use semicolons") == 1

    play(test, project=True)


@pytest.mark.certifies(1904)
def test_an_item_that_comes_back_has_the_comments_from_meanwhile():
    async def test(talk):
        await talk.file("Export it")
        await talk.write("work.set", key="ENG-1", assignee="ada")
        for number in range(12):
            await talk.comment(f"Wish {number}.")
        await talk.write("work.set", key="ENG-1", assignee="dev")
        assert all(f"Wish {number}." in talk.last for number in range(12))

    play(test, project=True)


@each_handler
@pytest.mark.certifies(1904)
def test_a_reassigned_item_comes_with_its_comments_and_keeps_them(handler):
    async def test(talk):
        await talk.file("Export it", assignee="ada")
        await talk.comment(document("comment", 6000))
        await talk.write("work.set", key="ENG-1", assignee="dev")
        assert "comment-end" in talk.last
        assert "comment-end" in await talk.later(talk.comment)

    play(test, handler=handler, project=True)


@each_handler
@pytest.mark.certifies(1905)
@pytest.mark.parametrize("times", [1, 3])
def test_declined_messages_fail_no_later_turn_and_cost_no_earlier_one(handler, times):
    async def test(talk):
        await talk.chat("Use semicolons")
        for _ in range(times):
            await talk.chat(FILTERED)
        request = await talk.later(talk.chat)
        assert talk.declined == times and "semicolons" in request and "left out" in request

    play(test, handler=handler)


@pytest.mark.certifies(1905)
def test_a_declined_comment_during_a_turn_is_not_read_again():
    async def test(talk):
        await talk.file("Export it")
        await talk.pause(20 * DAY_S)
        await talk.comment("Use semicolons", call("look"))
        await talk.comment(f"Say {FILTERED}")
        await talk.pause(20 * DAY_S)
        declined = talk.declined
        request = await talk.later(talk.comment)
        assert talk.declined == declined > 0
        assert all(part in request for part in (GAP, "Export it", "semicolons"))

    play(test, project=True)


@pytest.mark.certifies(1905)
def test_a_conversation_outlives_an_answer_that_the_filter_declines_as_input():
    async def test(talk):
        await talk.chat("Use semicolons")
        await talk.chat("Say it", FILTERED)
        for number in range(5):
            await talk.chat(f"Hello {number}")
        assert talk.declined == 4 and "Hello 4" in talk.last and "semicolons" in talk.last

    play(test)


@pytest.mark.certifies(1905)
def test_a_message_beyond_the_context_fails_no_later_turn():
    async def test(talk):
        await talk.chat("Use semicolons")
        await talk.chat(document("huge", 60_000))
        refused = len(talk.vendor.refused)
        await talk.chat("Sorry")
        assert all(part in talk.last for part in ("Sorry", "semicolons", "huge-end", GAP))
        assert len(talk.vendor.refused) == refused

    play(test, context=8000)


@pytest.mark.certifies(1904)
def test_a_comment_that_repeats_the_description_is_still_the_last_word():
    async def test(talk):
        await talk.file("Use commas")
        await talk.write("work.set", key="ENG-1", assignee="ada")
        for text in ("Use semicolons", "Use commas", *(f"Wish {n}." for n in range(10))):
            await talk.comment(text)
        await talk.write("work.set", key="ENG-1", assignee="dev")
        assert "Use commas" in talk.last.partition("Use semicolons")[2].partition("Wish 0")[0]

    play(test, project=True)


@pytest.mark.certifies(1904, 1905)
def test_a_declined_comment_does_not_bar_what_was_read_again_beside_it():
    async def test(talk):
        await talk.file("Export it")
        for text in ("Ping", FILTERED):
            await talk.pause(20 * DAY_S)
            await talk.comment(text)
        assert "Export it" in await talk.later(talk.comment)

    play(test, project=True)
