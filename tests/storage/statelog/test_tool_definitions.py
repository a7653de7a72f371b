"""The definitions of the work and page tools, which a model reads in every round."""

import json

import jsonschema
import pytest

from crewlet.framework.domains.tools import described
from crewlet.node.features import logs_of
from tests.agents.loop.rig import Rig
from tests.doubles import Vendor

TOOLS = {tool.name: described(tool) for one in logs_of() for tool in one.parts().tools}


@pytest.mark.parametrize(("optional", "most"), [(False, 12_500), (True, 4000)])
def test_all_definitions_together_stay_short(optional, most):
    """The tools of `artifacts: true` have a limit of their own."""
    tools = [one for one in TOOLS.values() if one.name.startswith(("artifact", "data")) == optional]
    shown = [(tool.name, tool.description, tool.parameters) for tool in tools]
    assert len(json.dumps(shown, separators=(",", ":"))) < most


def test_the_built_in_tools_of_a_seat_fit_a_small_context(monkeypatch):
    """SmolLM2's tokenizer makes a token of 3.05 of these bytes, so this is 2,500 tokens."""
    vendor = Vendor("ok")
    Rig(monkeypatch, vendor, tools=(), more="project: ENG\nspace: eng\n").run(wait_s=20)
    tools = vendor.seen[0].body["tools"]
    assert len(tools) == 14
    assert len(json.dumps(tools, separators=(",", ":"))) < 7500


def test_a_seat_is_offered_every_required_argument():
    for tool in TOOLS.values():
        assert tool.outline["properties"].keys() >= set(tool.parameters.get("required", ()))
        assert all(one["description"] for one in tool.outline["properties"].values())


@pytest.mark.parametrize(
    ("name", "arguments"),
    [
        ("work_update", {"key": "A-1", "clear": ["assignee", "due"], "labels": {"set": []}}),
        ("work_get", {"key": "A-1", "whole": "body"}),
        ("work_get", {"key": "A-1", "whole": 3}),
        ("page_write", {"page": "a/b", "clear": ["parent", "review_by"], "trashed": False}),
    ],
)
def test_a_schema_still_allows_each_value_that_means_something(name, arguments):
    for schema in (TOOLS[name].parameters, TOOLS[name].outline):
        jsonschema.validate(arguments, schema)


def test_a_schema_keeps_real_defaults_and_limits():
    limit = TOOLS["work_list"].parameters["properties"]["limit"]
    assert (limit["default"], limit["maximum"]) == (50, 500)
