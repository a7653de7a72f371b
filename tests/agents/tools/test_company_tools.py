"""The `tools` key of the company file, and the tools that it offers."""

import re
from pathlib import Path

import pytest

from crewlet.agents.tools.offer import (
    ListedTool,
    by_name,
    check_rules,
    doubts,
    full_name,
    offered_by,
)
from crewlet.company import check_text, parse_company
from crewlet.company.load import read_company
from crewlet.company.problems import Report
from crewlet.company.sections.tools import ToolServerSpec
from crewlet.turns.contract.tool import ToolsUnavailable

INHERITED = """
name: Acme
tools:
  github:
    url: https://tools.example/mcp
    headers: {Authorization: "Bearer ${SHARED}", X-Set: issues}
    read: [get_*]
    max_calls: {comment: 2}
  files: {command: serve files, env: {HOME: "${HOME}", LEVEL: "${LEVEL}"}, read: ["*"]}
units:
  - name: Platform
    tools: {github: {write: [comment], timeout_s: 5}, files: none}
    roles:
      - name: Dev
        tools: {github: {headers: {authorization: "Bearer ${OWN}"}, write: [merge, comment]}}
roles: [name: Triage, {name: Ada, kind: human}]
"""
ENV = {"SHARED": "shared-token", "OWN": "own-token", "HOME": "/home/crewlet", "LEVEL": "1"}


def test_a_seat_inherits_servers_and_adds_to_them():
    company = parse_company(INHERITED, env=ENV)
    [github] = company.seat("dev").tools
    assert (github.read, github.write) == (("get_*",), ("comment", "merge"))
    assert (github.timeout_s, github.max_calls) == (5, {"comment": 2})
    headers = {name: value.reveal() for name, value in github.address.headers}
    assert headers == {"authorization": "Bearer own-token", "x-set": "issues"}
    files, github = company.seat("triage").tools
    assert files.address.command == ("serve", "files") and github.write == ()
    assert company.seat("ada").tools == ()


def test_the_variables_of_headers_and_env_are_secrets():
    company = parse_company(INHERITED, env=ENV)
    assert sorted(company.secrets()) == ["own-token", "shared-token"]
    assert "-token" not in repr(company.seats)


@pytest.mark.parametrize(
    ("tools", "problem"),
    [
        ("{a: {read: [x]}}", "`command` or `url` is needed"),
        ("{a: {command: x, url: 'http://h'}}", "either `command` or `url`"),
        ("{a: {command: []}}", "the command is empty"),
        ("{a: {url: 'ftp://h'}}", "not a valid URL"),
        ("{a: none}", "no server 'a' is inherited"),
        ("{a: off}", "a mapping of keys or `none` is needed"),
        ("{a__b: {command: x}}", "no '__'"),
        ("{a: {command: x, headers: {A: b}}}", "has no `headers`"),
        ("{a: {url: 'http://h', env: {A: b}}}", "has no `env`"),
        ("{a: {command: x, env: {A=: b}}}", "not a valid name"),
        ("{a: {command: x, env: [A]}}", "a mapping of names is needed"),
        ("{a: {command: x, env: {GH_TOKEN: abc}}}", "a secret must not be written"),
        ("{a: {command: x, env: {A: '${UNSET}'}}}", "UNSET is not set"),
        ("{a: {url: 'http://h', headers: {A: é}}}", "printable ASCII"),
        ("{a: {command: x, max_calls: {t: 0}}}", "from 1 to"),
        ("{a: {command: x, shared: true, per: conversation}}", "belongs to one seat"),
        ("{a: {command: x, protocol: sse}}", "`sse` needs a `url`"),
        ("{a: {url: 'http://h', cwd: own}}", "has no `cwd`"),
        ("{a: {command: x, oauth: {grant: login}}}", "has no `oauth`"),
        ("{a: {url: 'http://h', oauth: {grant: login}}}", "must start with https://"),
        ("{a: {url: 'https://h', oauth: {client_id: c}}}", "`client_id` needs `issuer`"),
        ("{a: {url: 'https://h', oauth: {issuer: 'http://i'}}}", "must start with https://"),
        ("{a: {url: 'https://h', oauth: {grant: id_token}}}", "needs `client_id` and `id_token_"),
        (
            "{a: {url: 'https://h', oauth: {grant: client_credentials, client_id: c, issuer: "
            "'https://i'}}}",
            "needs `client_secret` or `private_key`",
        ),
    ],
)
def test_a_wrong_server_is_refused(tools, problem):
    [found] = check_text(f"name: A\nroles: [name: Dev]\ntools: {tools}", env={})
    assert problem in str(found)


def test_a_mistyped_rule_gets_a_warning():
    text = """
name: A
tools: {a: {command: x, approve: [merge, merg_*, mergee]}}
roles: [{name: Dev, tools: {a: {write: [merge]}}}]
"""
    first, second = read_company(text, Report("company.yaml"), {}).report.warnings
    assert "'merg_*' matches no tool" in str(first) + str(second)
    assert "'mergee' matches no tool in `read` or `write`; did you" in str(first) + str(second)


def test_the_company_in_the_guide_loads():
    pages = ("docs/reference/tools.md", "docs/guide/tool-servers.md")
    guide = "".join((Path(__file__).parents[3] / page).read_text() for page in pages)
    text, *servers = re.findall(r"```yaml\n(.*?)```", guide, re.DOTALL)
    for keys in servers:
        assert not check_text(f"name: A\nroles: [name: Dev]\n{keys}", env={"CRM_SECRET": "s"})
    company = parse_company(text, env={"GH_TOKEN": "a", "REVIEWER_GH_TOKEN": "b"})
    assert [len(seat.tools) for seat in company.seats] == [2, 1]


def listing(*names, **facts):
    return [ListedTool(name=name, **facts) for name in names]


@pytest.mark.certifies(315)
def test_only_named_tools_are_offered_and_write_wins():
    spec = ToolServerSpec(
        name="s",
        read=("get_*",),
        write=("get_lock", "pay"),
        insiders=("pay",),
        approve=("p*",),
        idempotent=("get_lock",),
        keys={"pay": "key"},
        max_calls={"*": 5, "pay": 1},
    )
    offered = by_name([offered_by(spec, listing("pay", "get_lock", "drop", "get_x"))])
    assert list(offered) == ["s__get_lock", "s__get_x", "s__pay"]
    lock, get, pay = (each.tool for each in offered.values())
    assert lock.writes and lock.idempotent and not get.writes and get.max_calls == 5
    assert pay.insiders and pay.approve and (pay.key_argument, pay.max_calls) == ("key", 1)
    assert not (get.insiders or get.approve or pay.idempotent)


def test_long_names_stay_distinct_and_colliding_names_are_refused():
    first, second = (full_name("s", "x" * 70 + end) for end in "ab")
    assert first != second and len(first) == 64
    with pytest.raises(ToolsUnavailable, match="would both be named s__a_b"):
        by_name([offered_by(ToolServerSpec(name="s", read=("*",)), listing("a.b", "a_b"))])


def test_doubts_name_what_disagrees_with_the_server():
    spec = ToolServerSpec(
        name="s", read=("drop", "typo", "huge"), approve=("merge",), keys={"drop": "key"}
    )
    tools = [*listing("drop", "merge", read_only=False), *listing("huge", schema_bytes=10**6)]
    assert [each.listed.name for each in offered_by(spec, tools)] == ["drop"]
    assert list(doubts(spec, tools)) == [
        "`read` has 'typo', which matches no tool of the server",
        "`approve` has 'merge', which matches no tool in `read` or `write`",
        "huge cannot be offered: its schema has over 32768 bytes",
        "drop is in `read`, but the server's readOnlyHint says that it writes",
        "`keys` names the argument 'key', which drop does not have",
    ]


BOARD = listing("comment", "get.page", "x" * 70)


@pytest.mark.certifies(315)
@pytest.mark.parametrize(
    ("pattern", "tool"),
    [
        ("board__comment", "comment"),
        ("board__comm*", "comment"),
        ("board__get_page", "get.page"),
        ("board__get.page", "get.page"),
        (full_name("board", "x" * 70), "x" * 70),
    ],
)
def test_the_printed_name_works_in_every_rule(pattern, tool):
    lists = dict.fromkeys(("write", "approve", "insiders", "idempotent"), (pattern,))
    spec = ToolServerSpec(name="board", keys={pattern: "key"}, max_calls={pattern: 2}, **lists)
    check_rules(spec, BOARD)
    [offered] = offered_by(spec, BOARD)
    made = offered.tool
    assert offered.listed.name == tool and (made.key_argument, made.max_calls) == ("key", 2)
    assert made.writes and made.approve and made.insiders and made.idempotent


def test_a_pattern_that_resembles_the_servers_name_offers_nothing():
    assert offered_by(ToolServerSpec(name="board", read=("b*", "*__*")), BOARD) == []


@pytest.mark.certifies(315)
@pytest.mark.parametrize(
    "rule",
    [
        {"approve": ("coment",)},
        {"approve": ("Comment",)},
        {"approve": ("other__comment",)},
        {"approve": ("mcp__crewlet__board__comment",)},
        {"insiders": ("merge_*",)},
        {"max_calls": {"coment": 1}},
        {"keys": {"coment": "key"}},
        {"write": ("add_comment",)},
    ],
)
def test_a_restricting_rule_that_matches_no_tool_is_refused(rule):
    with pytest.raises(ToolsUnavailable, match=f"`tools.board.{next(iter(rule))}` has") as error:
        check_rules(ToolServerSpec(name="board", read=("*",), **rule), BOARD)
    assert error.value.fix


def test_a_rule_that_only_permits_may_match_no_tool():
    spec = ToolServerSpec(name="board", read=("get*", "a"), write=("b",), idempotent=("c",))
    check_rules(spec, BOARD)
    assert len(list(doubts(spec, BOARD))) == 3


def test_check_knows_printed_names_and_all_restricting_rules():
    server = "{command: x, write: [merge], approve: [a__merge], max_calls: {mergee: 1}}"
    text = f"name: A\nroles: [name: Dev]\ntools: {{a: {server}}}"
    [warning] = read_company(text, Report("company.yaml"), {}).report.warnings
    assert "'mergee' matches no tool" in str(warning)
