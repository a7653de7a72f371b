"""Schemas are fitted to what model providers accept."""

import asyncio
import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from jsonschema import Draft202012Validator

from crewlet.agents.tools.schemas import fitted
from tests.agents.tools.servers import Seats, tiny
from tests.doubles.anthropic import _check_tools
from tests.doubles.chat import check_function

TEXT, NUMBER = {"type": "string"}, {"type": "integer"}


def of(**properties):
    return {"type": "object", "properties": properties}


def assert_accepted(schema):
    check_function({"name": "t", "parameters": schema}, "tools[0]")
    _check_tools([{"name": "t", "input_schema": schema}])


@pytest.mark.certifies(318)
@pytest.mark.parametrize(
    ("listed", "sent"),
    [
        ({"type": "object"}, of()),
        ({}, of()),
        ({"type": "object", "properties": None, "required": None}, of()),
        (of(a={"type": "array"}), of(a={"type": "array", "items": {}})),
        (of(a={"type": ["array", "null"]}), of(a={"type": ["array", "null"], "items": {}})),
        (
            of(a=of(b={"anyOf": [{"type": "array"}]})),
            of(a=of(b={"anyOf": [{"type": "array", "items": {}}]})),
        ),
        (of(a={"items": [TEXT]}), of(a={"prefixItems": [TEXT], "items": {}})),
        (of(a={**TEXT, "required": True}, b="string"), of(a=TEXT, b={})),
        (of(a={"minimum": 1, "exclusiveMinimum": True}), of(a={"minimum": 1})),
        (of(a={"type": "any"}, b={"$ref": "#/$defs/gone"}), of(a={}, b={})),
        (of(a={"$ref": "other.json"}), of(a={})),
        ({**of(), "required": ["a"]}, {**of(a={}), "required": ["a"]}),
        (
            {**of(**{"$top": NUMBER}), "required": ["$top"]},
            {**of(_top=NUMBER), "required": ["_top"]},
        ),
    ],
)
def test_a_schema_is_completed_and_the_change_is_named(listed, sent):
    result = fitted(listed)
    assert result.schema == sent and result.changes
    assert_accepted(result.schema)


def test_a_union_at_the_top_is_flattened_and_described():
    either = [{"required": ["id"]}, {"required": ["name"]}]
    schema = fitted({**of(id={}, name={}), "anyOf": either}).schema
    assert json.dumps(either) in schema.pop("description") and schema == of(id={}, name={})

    branches = [
        {**of(kind={"const": kind}, **{kind: TEXT}), "required": ["kind", kind]} for kind in "ab"
    ]
    schema = fitted({"oneOf": branches}).schema
    assert schema["properties"] == {
        "kind": {"anyOf": [{"const": "a"}, {"const": "b"}]},
        "a": TEXT,
        "b": TEXT,
    }
    assert schema["required"] == ["kind"]

    parts = {"A": {**of(a=TEXT), "required": ["a"]}}
    for top in ({"$ref": "#/$defs/A"}, {"allOf": [{"$ref": "#/$defs/A"}]}):
        schema = fitted({**top, "$defs": parts}).schema
        assert (schema["properties"], schema["required"]) == ({"a": TEXT}, ["a"])


def test_an_acceptable_schema_is_unchanged():
    node = of(children={"type": "array", "items": {"$ref": "#/$defs/N"}})
    optional = {"anyOf": [NUMBER, {"type": "null"}], "default": None}
    schema = {**of(tree={"$ref": "#/$defs/N"}, items=optional, type=TEXT), "$defs": {"N": node}}
    assert (fitted(schema).schema, fitted(schema).changes) == (schema, ())


KEYWORDS = "type properties items required anyOf oneOf allOf not enum $ref $defs minimum a $b"
WORDS = st.sampled_from(["array", "object", "string", "a", "$b", "#", "#/$defs/a", "#/anyOf/0"])
KEYS = st.sampled_from(KEYWORDS.split())
VALUES = st.recursive(
    WORDS | st.booleans() | st.none() | st.integers(-1, 1),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(KEYS, inner, max_size=3),
    max_leaves=8,
)


@pytest.mark.certifies(318)
@settings(max_examples=60, derandomize=True, deadline=None)
@given(st.dictionaries(KEYS, VALUES, max_size=4))
def test_any_schema_becomes_one_that_the_vendors_accept(schema):
    sent = fitted(schema).schema
    Draft202012Validator.check_schema(sent)
    assert_accepted(sent)
    assert fitted(sent).schema == sent


@pytest.mark.real
def test_the_server_gets_its_own_argument_names_and_unusable_tools_are_withheld(tmp_path):
    deep = of()
    for _ in range(40):
        deep = {"not": deep}
    listed = {
        "about": {"inputSchema": of(**{"ids[]": TEXT}), "description": None, "title": "Facts"},
        "big": {"inputSchema": of(a=deep)},
        "hang": {"execution": {"taskSupport": "required"}},
    }
    env = {"LISTED": json.dumps(listed), "STARTED": '{"protocolVersion": "2025-11-25"}'}

    async def main():
        async with Seats({"t": tiny(tmp_path, env=env)}) as seats:
            tools = await seats.tools()
            assert not {"t__big", "t__hang"} & set(tools)
            assert (tools["t__about"].parameters, tools["t__about"].description) == (
                of(ids__=TEXT),
                "Facts",
            )
            result = await seats.call("t__about", ids__="7")
            assert json.loads(result.text)["arguments"] == {"ids[]": "7"}

    asyncio.run(main())
