"""A draft and its answer drop the same thinking, and keep a tag that is only mentioned."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crewlet.agents.models.openai import wire
from tests.node.streams.test_words import _insider, said  # noqa: F401

pytestmark = pytest.mark.certifies(3104)

THOUGHTS = ["She lies.", "she lies", 'Hm.\n\nIs `x` set? I say "no"', "Use </think> at the end."]
SPACINGS = [("", ""), ("\n", ""), ("", "\n"), ("\n", "\n\n"), ("", " "), (" ", ""), (" ", "\n\n")]
SPACINGS += [("\r\n", "\r\n"), ("\n", " "), ("\n ", " \n")]
MENTIONS = [
    "Models end their reasoning with </think> and then answer.",
    "The closing tag is </think>. It ends the block.",
    "The closing tag is </think>\nand nothing follows it.",
    "Close it with </think>",
    "</think> is the closing tag.",
    "Thinking ends. </think> marks that.",
    "Split at `</think>` first.",
    "Write `text.split(x + '</think>')[1]` there.",
    "Split at '</think>' (</think>) or **</think>** there.",
    '{"tag": "</think>", "text": "a</think>B"}',
    "Like this:\n\n```\n<think>\nHm.\n</think>\nYes.\n```\nThat is all.",
    "Like this:\n\n```text\nHm.\n</think>\n\nYes.\n```\nThat is all.",
    "Like this:\n\n    </think>\n\nThat is all.",
    "Tags:\n- </think>\n\nThat is all.",
    "It opens with <think>\nand ends with\n</think>\nas usual.",
    "\u7528</think>\u7ed3\u675f\u601d\u8003\u3002",
]


def answer_to(text):
    found = {"choices": [{"message": {"content": text}, "finish_reason": "stop"}]}
    return wire.normalised(wire.read_completion(found), (), 0).text


@pytest.mark.parametrize("model", ["m", "deepseek-r1"])
def test_thinking_is_dropped_however_its_tag_is_spaced(model):
    for thoughts in THOUGHTS:
        for before, after in SPACINGS:
            text = f"{thoughts}{before}</think>{after}Yes, refund it."
            assert answer_to(text) == "Yes, refund it.", text
            for size in (1, 5, 1000):
                assert said(text, size, model=model, names=()).text == "Yes, refund it.", text


@pytest.mark.parametrize("text", MENTIONS)
def test_a_mention_stays_in_the_answer_and_in_the_draft(text):
    assert answer_to(text) == text
    for size in (1, 5, 1000):
        untagged = set()
        page = said(f"{text} More.", size, untagged=untagged, names=())
        assert (page.text, untagged) == (f"{text} More.", set())
        assert all(page.text.startswith(one) for one in page.ever)


PARTS = ["</think>", "<think>", "\n", " ", "a", "B", ".", "`", "```", '"', "<", "</"]


@given(st.lists(st.sampled_from(PARTS), max_size=12), st.integers(1, 9))
def test_the_draft_ends_as_the_answer_does(parts, size):
    text = "".join(parts) + " The end."
    assert said(text, size, names=()).text == answer_to(text)
