"""What a later turn remembers, as docs/reference/conversation-log.md states it."""

import pytest

from crewlet.agents.conversation.memory import orders, refusals
from crewlet.agents.conversation.memory.carry_over import UNFINISHED, said_in_turn, whole_since
from crewlet.agents.conversation.memory.dialogue import (
    SILENT,
    as_text,
    bytes_of,
    cut_to,
    own_call,
    said_in,
)
from crewlet.agents.conversation.memory.history import (
    Metadata,
    hint,
    metadata_of,
    request_messages,
    user_message,
    with_metadata,
)
from crewlet.agents.conversation.memory.kept import fit_dialogue
from crewlet.agents.conversation.memory.log_state import REFUSED, LogState
from crewlet.agents.conversation.rows import End, Note, Said
from crewlet.agents.models.reply import Call
from tests.agents.conversation.test_kept import HOUR, NOW, answer, conversation, names, turn, work
from tests.agents.loop.rig import unfenced
from tests.agents.sessions import call, calling


def sent(state):
    return str(request_messages("", state.messages))


def result(text="", id="c", **meta):
    return with_metadata({"role": "tool", "tool_call_id": id, "content": text}, Metadata(**meta))


def reading(text):
    return Said(message=calling(call("read", "c"))), Said(message=result(text))


@pytest.mark.parametrize("script", ["o1:30 i2:0.1", "i1:0.1 i2:30", "i1:0.1 r2:30"])
def test_a_message_that_is_cut_gets_all_the_room_that_is_left(script):
    kept = fit_dialogue(conversation(script), 12_000)
    assert 11_990 <= sum(bytes_of(one) for one in kept if not metadata_of(one).gap) <= 12_000


def test_what_fits_exactly_stays_whole():
    said = conversation("o1:2 o2:2 o3:2 o4:2")
    assert fit_dialogue(said, sum(map(bytes_of, said))) == said


def test_a_strangers_message_needs_room_for_its_fence():
    message = user_message("Alert", Metadata())
    assert bytes_of(message) >= len(request_messages("", [message])[-1]["content"])


def test_an_empty_answer_is_not_sent_again():
    assert said_in([answer("")]) == []


def test_an_answer_after_a_comment_keeps_the_rank_of_the_persons_message():
    asked = user_message("Which port?", Metadata(trusted=True))
    said = said_in([asked, calling(call("comment", "c")), result(spoken=True), answer("8443")])
    assert metadata_of(said[-1]).insiders


def test_a_long_thread_that_was_only_read_leaves_room_for_the_new_message():
    thread = user_message("." * 8000, Metadata(background=True))
    new = user_message("!" * 8000, Metadata(trusted=True))
    assert new in fit_dialogue([new, thread], 12_000)


def test_a_cut_takes_the_middle_and_leaves_a_persons_short_words_whole():
    cut = cut_to(user_message(f"first{'.' * 9000}last", Metadata(words="Do not ship")), 1200)
    assert cut["content"].startswith("first") and cut["content"].endswith("last")
    assert metadata_of(cut).words == "Do not ship" and bytes_of(cut) <= 1200


def test_an_answer_in_one_text_is_data():
    text = as_text([*conversation("i1:0"), answer("Port 8443")])
    assert "Your answer: Port 8443" in text and "8443" not in unfenced(text)


@pytest.mark.parametrize(
    ("tool", "ended", "kept"),
    [
        ("read", result(), ""),
        ("ask_person", result(), "You called"),
        ("a2a_ask", result(), "You called"),
        ("ask_person", result(failed=True), ""),
        ("ask_person", result(id="of another round"), ""),
        ("comment", result(spoken=True), "You called"),
        (
            "comment",
            result(spoken=True, failed=True),
            "You asked for this call, which did not report success:",
        ),
    ],
)
def test_a_call_stays_if_others_have_read_it(tool, ended, kept):
    said = said_in([calling(call(tool, "c", text="é")), ended])
    assert [one["content"] for one in said] == ([f'{kept} {tool} {{"text": "é"}}'] if kept else [])


def test_unreadable_arguments_are_remembered_as_empty():
    assert own_call(Call("c", "ask", "{no"), failed=False)["content"] == "You called ask {}"


@pytest.mark.parametrize(
    ("rows", "then"),
    [
        ((), [UNFINISHED]),
        ((Said(message=answer("Half")),), ["Half", UNFINISHED]),
        (work("Done"), ["Done"]),
        ((End(answer="Done"),), ["Your answer: Done"]),
        ((End(answer=""),), [SILENT]),
    ],
)
def test_a_turn_is_remembered_with_how_it_ended(rows, then):
    state = LogState()
    assert said_in_turn(state) == []
    turn(state, NOW, "Work", *rows)
    assert [one["content"] for one in said_in_turn(state)] == ["Work", *then]


@pytest.mark.parametrize(
    ("apart", "turns", "chars", "whole"),
    [
        (HOUR, 3, 0, 3),
        (HOUR * 1.01, 3, 0, 1),
        (HOUR, 10, 0, 10),
        (HOUR, 11, 0, 1),
        (HOUR, 2, 30_000, 2),
        (HOUR, 2, 32_001, 1),
    ],
)
def test_results_stay_for_one_turn_or_while_the_cache_has_them(apart, turns, chars, whole):
    state = LogState()
    for n in range(turns):
        rows = *reading(f"<{n}>" + "." * chars), Said(message=answer("Done")), End(answer="Done")
        turn(state, NOW + n * apart, "Read", *rows)
    turn(state, NOW + turns * apart, "Next")
    assert [n for n in range(turns) if f"<{n}>" in sent(state)] == list(range(turns))[-whole:]
    assert whole_since(state.start) == NOW + (turns - whole) * apart


def test_a_message_that_quotes_a_writing_call_does_not_hide_that_it_was_made():
    state = LogState()
    turn(state, NOW, "Please edit a.py", *work("a.py")[:2])
    turn(state, NOW + HOUR, "Next")
    assert "- edit a.py" in sent(state)


@pytest.mark.parametrize(
    ("kind", "script", "kept"),
    [
        ("", "i1:2 a1:2 i2:2", "i1 a1 i2"),
        ("declined", "i1:2 a1:2", "i1 a1"),
        ("too_long", "i1:2 a1:2 i2:2 i3:1", "i1 a1 i2~ i3"),
        ("rejected", "i1:2", "i1~"),
    ],
)
def test_a_refusal_costs_nothing_that_the_model_has_answered(kind, script, kept):
    assert names(refusals.without_refused(conversation(script), kind)) == kept


@pytest.mark.parametrize(("declined", "left"), [(1, 6), (3, 6), (4, 5), (5, 2), (6, 0)])
def test_from_the_fourth_refusal_on_older_turns_go_too(declined, left):
    state = LogState()
    for n in range(6 + declined):
        rows = work("Done") if n < 6 else [Note(key=REFUSED, text="declined")]
        turn(state, NOW + 2 * n * HOUR, f"<{n}>", *rows)
    turn(state, NOW + 24 * HOUR, "Next")
    assert [n for n in range(12) if f"<{n}>" in sent(state)] == list(range(left))
    barred = [text for one in state.messages if (text := metadata_of(one).refused)]
    assert f"<{left}>" in barred[-1 if left < 6 else 0]
    assert len(barred) <= refusals.KEPT_TEXTS
    assert refusals.may_be_old_text(state.start.earlier) is (declined > 1)


@pytest.mark.parametrize(
    ("id", "key"),
    [(orders.TITLE, "persons_task"), (orders.TASK, "persons_task"), ("7", "persons_comments")],
)
def test_a_persons_words_are_noted_where_other_releases_look(id, key):
    assert [row.key for row in orders.noted({}, {id: "Do it"})] == [key]


def test_only_trusted_mail_notes_and_own_words_count_as_told_by_people():
    messages = [
        user_message("mail", Metadata(trusted=True)),
        user_message("note", Metadata(kind="note")),
        user_message("quotation words", Metadata(words="words")),
        user_message("stranger", Metadata()),
        hint("hint"),
        answer("answer"),
    ]
    assert orders.told_in(messages).split() == ["mail", "note", "words"]


def test_a_persons_words_beside_a_quotation_are_kept_like_any_of_their_messages():
    quoting = user_message("> the log\n\nUse tabs", Metadata(words="Use tabs", said_at=NOW))
    said = [*conversation("i1:0.1"), quoting, *conversation("o2:5 o3:5 o4:5 o5:5 o6:5")]
    assert quoting in fit_dialogue(said, 12_000)
