"""A person's words become the reply to a server's question."""

import pytest

from crewlet.agents.tools.forms import DECLINE, Reply, form_of, question, reply_to

SIZES = [{"const": "s", "title": "Small"}, {"const": "l", "title": "Large"}]
FIELDS = {
    "count": {"type": "integer", "minimum": 1, "description": "How many"},
    "size": {"type": "string", "oneOf": SIZES, "default": "s"},
    "tags": {"type": "array", "items": {"enum": ["a", "b"]}},
    "gift": {"type": "boolean"},
}


def form(*names, required=(), url="", **fields):
    schema = {"properties": {name: FIELDS[name] for name in names} | fields}
    return form_of("Order?", {**schema, "required": list(required)}, url, repeatable=False)


@pytest.mark.parametrize(
    ("asked", "answer", "content"),
    [
        (form(), "Yes.", {}),
        (form("gift"), "yes", {"gift": True}),
        (form("gift"), "gift: no", {"gift": False}),
        (form("count"), " 3 ", {"count": 3}),
        (form("size"), "large", {"size": "l"}),
        (form("size", "gift"), "yes", {"size": "s"}),
        (
            form(note={"type": "string"}),
            "see: https://a.example",
            {"note": "see: https://a.example"},
        ),
        (form(*FIELDS), "count: 2\ntags: a, B", {"count": 2, "size": "s", "tags": ["a", "b"]}),
        (
            form(*FIELDS),
            '{"tags": ["a"], "gift": true}',
            {"size": "s", "tags": ["a"], "gift": True},
        ),
        (form(url="https://a.example"), "yes", None),
    ],
)
def test_an_answer_fills_the_form(asked, answer, content):
    assert reply_to(asked, answer) == Reply("accept", content)
    assert reply_to(asked, "no") == DECLINE


@pytest.mark.parametrize(
    ("asked", "answer", "fault"),
    [
        (form(), "perhaps", "only `yes` or `no`"),
        (form("gift"), "yes, but later", "gift is `yes` or `no`"),
        (form("count"), "2.5", "whole number"),
        (form("count"), "0", "at least 1"),
        (form(x={"type": "number"}), "nan", "x is a number"),
        (form("size"), "medium", "one of s, l"),
        (form(*FIELDS), "colour: red", "no field 'colour'"),
        (form(*FIELDS, required=["count"]), "yes", "a value is needed for count"),
    ],
)
def test_an_answer_that_does_not_fit_says_why(asked, answer, fault):
    with pytest.raises(ValueError, match=fault):
        reply_to(asked, answer)


def test_the_question_shows_each_field_and_how_to_answer():
    assert question("shop__order", form("count", "size", required=["count"])).splitlines() == [
        "The tool shop__order needs an answer: Order?",
        "- count (integer): How many",
        '- size (one of s (Small), l (Large); default "s")',
        "Answer with a line `name: value` for each field, or `no` to decline.",
    ]
