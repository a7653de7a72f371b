"""Which words of a model's answer go into the draft, however the answer is split."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crewlet.agents.models import anthropic_wire, gemini_wire, words
from crewlet.agents.models.openai import responses, wire
from crewlet.agents.models.words import Audience, Words

pytestmark = pytest.mark.certifies(2854)

NAMES = ("reply", "refund")
PAD = " and so on" * 12


class Page:
    """Stands for a turn. `ever` has each text that a reader could have seen."""

    def __init__(self):
        self.text = ""
        self.ever = []

    def write(self, text, replace=False):
        self.text = text if replace else self.text + text
        self.ever.append(self.text)


@pytest.fixture(autouse=True, scope="module")
def _insider():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(words, "serves_outsider", lambda turn: False)
        yield


def listener(page, model="m", untagged=None, names=NAMES):
    untagged = set() if untagged is None else untagged
    return Words(Audience(page), model, untagged, has_tools=bool(names), names=names)


def split(text, size):
    return [text[at : at + size] for at in range(0, len(text), size)]


def said(text, size, **options):
    page = Page()
    heard = listener(page, **options)
    for piece in split(text, size):
        heard.text(piece)
    return page


@pytest.mark.parametrize("size", [1, 2, 3, 7, 1000])
@pytest.mark.parametrize(
    ("text", "draft"),
    [
        ("\n Hello,\n\n  world.", "Hello,\n\n  world."),
        ("<think>\nShe lies.\n</think>\n\nYes.", "Yes."),
        ("  <think>She lies.", ""),
        ("Write <think>.\n<think> is a tag" + PAD, "Write <think>.\n<think> is a tag" + PAD),
        ('<tool_call>{"name": "refund", "arguments": {"usd": 5}}</tool_call>', ""),
        ('<think>Hm.</think>[TOOL_CALLS][{"name": "refund"}]', ""),
        ("One moment.\n<function=refund>" + PAD, "One moment.\n"),
        ('Sure.\n{"name": "refund", "arguments": {"why": "' + PAD, "Sure.\n"),
        ('```json\n{"name": "refund", "arguments": {"why": "' + PAD, ""),
        ('refund {"why": "' + PAD, ""),
        ('refund(why="' + PAD, ""),
        ("refunds take a week.", "refunds take a week."),
        ("refund it" + PAD, "refund it" + PAD),
        ("[A link](x)" + PAD, "[A link](x)" + PAD),
        ('{"total": 7, "of": "' + PAD, '{"total": 7, "of": "' + PAD),
    ],
)
def test_prose_shows_without_thinking_and_without_calls(text, draft, size):
    page = said(text, size)
    assert page.text == draft
    assert all(draft.startswith(one) for one in page.ever)


def test_a_model_without_tools_may_answer_with_json():
    assert said('{"name": "Kim"}', 1, names=()).text == '{"name": "Kim"}'


@pytest.mark.parametrize("size", [1, 4, 1000])
def test_thinking_whose_template_has_opened_it_is_held_back(size):
    text = "She lies.\n</think>\n\nYes."
    for model in ("DeepSeek-R1-Distill-Qwen-7B", "qwq:32b", "Qwen3-4B-Thinking-2507"):
        assert all("Yes.".startswith(one) for one in said(text, size, model=model).ever)
    untagged = set()
    assert said(text, size, untagged=untagged).text == "Yes."
    again = said(text, size, untagged=untagged)
    assert again.text == "Yes."
    assert all("Yes.".startswith(one) for one in again.ever)


def test_such_a_model_streams_if_its_server_sends_the_thinking_apart():
    page = Page()
    answer = wire.assembly(listener(page, model="deepseek-r1"))
    for delta in ({"content": ""}, {"reasoning_content": "Hm."}, {"content": "Yes."}):
        answer.add({"choices": [{"delta": delta}]})
    assert page.ever == ["Yes."]


@given(st.text(), st.booleans(), st.integers(1, 9))
def test_the_text_of_a_reply_is_decoded_as_it_arrives(text, is_ascii, size):
    page = Page()
    heard = listener(page)
    heard.text("Let me answer.")
    call = object()
    for piece in split(json.dumps({"text": f"A{text}", "more": "x"}, ensure_ascii=is_ascii), size):
        heard.arguments(call, "reply", piece)
    heard.text("Was that right?")
    assert page.text.encode("utf-16", "surrogatepass").decode("utf-16") == f"A{text}"


@pytest.mark.parametrize("arguments", ['{"text": 7}', "[" * 500, '{"text": "\\x', '{"a": "b"}'])
def test_malformed_arguments_show_nothing(arguments):
    page = Page()
    heard = listener(page)
    for piece in arguments + " and more":
        heard.arguments(page, "reply", piece)
    assert page.ever == []


def chat_call(index, name=None, arguments=""):
    call = {"index": index, "function": {"name": name, "arguments": arguments}}
    return {"choices": [{"delta": {"tool_calls": [call]}}]}


def block(index, **fields):
    return {"type": "content_block_start", "index": index, "content_block": fields}


def delta(index, **fields):
    return {"type": "content_block_delta", "index": index, "delta": fields}


def item(index, **fields):
    return {"type": "response.output_item.added", "output_index": index, "item": fields}


def piece_of(index, kind, text):
    return {"type": f"response.{kind}.delta", "output_index": index, "delta": text}


def parts(*each):
    return {"candidates": [{"content": {"parts": list(each)}}]}


EVENTS = {
    wire: [
        {"choices": [{"delta": {"reasoning": "PRIVATE"}}]},
        {"choices": [{"delta": {"content": [{"type": "thinking", "text": "PRIVATE"}]}}]},
        chat_call(0, "reply", '{"text": "Hel'),
        chat_call(1, "refund", '{"text": "PRIV'),
        chat_call(0, None, "lo"),
        chat_call(1, None, 'ATE"}'),
    ],
    responses: [
        item(0, type="reasoning"),
        piece_of(0, "reasoning_summary_text", "PRIVATE"),
        item(1, type="message", phase="commentary"),
        piece_of(1, "output_text", "PRIVATE"),
        item(2, type="function_call", name="reply"),
        item(3, type="function_call", name="refund"),
        piece_of(2, "function_call_arguments", '{"text": "Hel'),
        piece_of(3, "function_call_arguments", '{"text": "PRIVATE'),
        piece_of(2, "function_call_arguments", "lo"),
    ],
    anthropic_wire: [
        block(0, type="thinking"),
        delta(0, type="thinking_delta", thinking="PRIVATE"),
        block(1, type="compaction"),
        delta(1, type="compaction_delta", content="PRIVATE"),
        block(2, type="tool_use", name="refund"),
        delta(2, type="input_json_delta", partial_json='{"text": "PRIVATE"}'),
        block(3, type="tool_use", name="reply"),
        delta(3, type="input_json_delta", partial_json='{"text": "Hel'),
        delta(3, type="input_json_delta", partial_json="lo"),
    ],
    gemini_wire: [
        parts({"text": "PRIVATE", "thought": True}),
        parts({"functionCall": {"name": "refund", "args": {"text": "PRIVATE"}}}),
        parts({"functionCall": {"name": "reply", "args": {"text": "Hello"}}}),
    ],
}


@pytest.mark.parametrize("api", EVENTS, ids=lambda api: api.__name__)
def test_no_api_shows_thinking_or_the_arguments_of_another_call(api):
    page = Page()
    answer = api.assembly(listener(page))
    for event in EVENTS[api]:
        answer.add(event)
    assert page.text == "Hello"
    assert all("Hello".startswith(one) for one in page.ever)


def test_of_two_answers_at_once_the_later_one_has_the_draft():
    page = Page()
    audience = Audience(page)
    first, second = (Words(audience, "m", set(), has_tools=False) for _ in range(2))
    for heard, piece in [(first, "One "), (second, "Two "), (first, "one"), (second, "two")]:
        heard.text(piece)
    assert page.text == "Two two"
