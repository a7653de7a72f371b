"""A tool server is closed to strangers unless the file opens it, and `check` and `up` say so."""

import json

import pytest

from crewlet.agents.tools.offer import ListedTool, offered_by
from crewlet.agents.trust.withheld import is_offered
from crewlet.company import check_text, parse_company
from crewlet.features.people.outsiders.settings import closed_by_default, notes

pytestmark = pytest.mark.certifies(3703)

SERVER = {"url": "https://db.example/mcp", "read": ["query"], "write": ["insert"]}


def company_with(top=(), **dev):
    roles = [{"name": "Dev", "contact": {"github_login": "dev"}, **dev}, {"name": "Ops"}]
    text = {"name": "A", "roles": roles, "handler": {"program": "claude"}, **dict(top)}
    return parse_company(json.dumps(text), env={"S": "a-made-up-secret-of-some-length"})


@pytest.mark.parametrize(
    ("outer", "inner", "opened"),
    [
        (None, None, []),
        ([], None, ["db__query", "db__insert"]),
        (None, [], ["db__query", "db__insert"]),
        (None, ["insert"], ["db__query"]),
        (["insert"], [], ["db__query"]),
        (["*"], [], []),
    ],
)
def test_a_stranger_gets_only_what_insiders_leaves_open(outer, inner, opened):
    def key(value):
        return {} if value is None else {"insiders": value}

    company = company_with({"tools": {"db": SERVER | key(outer)}}, tools={"db": key(inner)})
    (server,) = company.seat("dev").tools
    listing = [ListedTool(name=name, description="", parameters={}) for name in ("query", "insert")]
    tools = [one.tool for one in offered_by(server, listing)]
    assert [one.name for one in tools if is_offered(one, insiders=False, limit=())] == opened
    assert all(is_offered(one, insiders=True, limit=()) for one in tools)
    assert all(one.setting == "tools.db.insiders" for one in tools if one.name not in opened)


def test_a_key_without_a_value_opens_nothing():
    text = "name: A\nroles: [{name: Dev}]\ntools:\n  db:\n    command: [db]\n    insiders:\n"
    assert check_text(text) or parse_company(text).seat("dev").tools[0].insiders is None


GITHUB = {"integrations": {"github": {"secret": "${S}"}}}
REPO = {"repo": "https://git.example/acme/app"}


def test_each_seat_that_a_stranger_can_reach_is_named_with_the_line_to_add():
    company = company_with(GITHUB | {"tools": {"db": SERVER}}, workspace=REPO)
    assert closed_by_default(company) == [
        "an outsider's turn of dev or ops gets no tool of the server db; to open them, add "
        '`insiders: []` to `tools.db`, or else `insiders: ["*"]`',
        "an outsider's turn of dev gets no checkout and none of the program's own tools; to open "
        "them, add `tools: all` to `workspace`, or else `tools: private`",
    ]


@pytest.mark.parametrize(("insiders", "tools"), [([], "all"), (["*"], "private")])
def test_either_line_ends_the_notice(insiders, tools):
    top = GITHUB | {"tools": {"db": SERVER | {"insiders": insiders}}}
    assert closed_by_default(company_with(top, workspace=REPO | {"tools": tools})) == []


def test_only_check_names_them_if_a_stranger_can_come_only_through_a_caller():
    company = company_with({"tools": {"db": SERVER}}, workspace=REPO)
    assert closed_by_default(company) == []
    server, program = notes(company)
    assert "`insiders: []`" in server and "`tools: all`" in program


@pytest.mark.certifies(4374)
@pytest.mark.parametrize("tools", ["read", "none"])
def test_check_names_a_program_that_inherits_no_checkout(tools):
    top = {"workspace": REPO | {"tools": tools}}
    assert list(notes(company_with(top, workspace={"tools": "private"}))) == [
        f"the program of ops gets no checkout and none of its own tools, because `workspace.tools` "
        f"is `{tools}`; to give it both, add `tools: private` to that seat's `workspace`"
    ]
