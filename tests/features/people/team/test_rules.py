"""What a browser may change. The rules see only the texts before and after, as with Revert."""

import pytest

from actors.admin import Refused
from crewlet.company import parse_company
from crewlet.features.people.team.changes import Change, changed
from crewlet.features.people.team.rules import violations

FILE = """\
name: Acme
mission: Sell ${USER_KEY}
models:
  main: {openai: m, base_url: "http://127.0.0.1:1/v1"}
  spare: {openai: s, base_url: "http://127.0.0.1:2/v1"}
handler: {agent: {models: [main], system: Be brief}}
tools:
  mail: {command: [mail-server], read: ["*"]}
units:
  - name: Closed
    workspace: {sandbox: required}
    roles:
      - {name: Script, handler: &run {command: [cat]}}
      - {name: Twin, handler: *run, tools: {mail: {env: {KEY: "${USER_KEY}"}}}}
  - name: Open
    lead: ada
    roles:
      - {name: Ada, kind: human}
      - {name: Dev, goal: Build}
  - name: Other
    project: ENG
roles:
  - {name: Bob, kind: human}
"""


@pytest.fixture(autouse=True)
def key(monkeypatch):
    monkeypatch.setenv("USER_KEY", "sk-0123456789")


def found(new, old=FILE):
    return violations(parse_company(old), parse_company(new))


@pytest.mark.parametrize(
    "change",
    [
        {"set": {"budget.day": "9 USD", "policies": ["Costs $5 or $$6"]}},
        {"seat": "dev", "set": {"name": "Maker", "handler.agent.models": ["spare", "main"]}},
        {"seat": "dev", "set": {"tools.mail": "none", "goal": "x\nhandler: {command: [id]}"}},
        {"seat": "dev", "set": {"schedules": [{"name": "a", "cron": "0 9 * * *", "text": "Go"}]}},
        {"op": "hire", "unit": ("Closed",), "set": {"name": "New"}},
        {"op": "hire", "set": {"name": "Cy", "kind": "human"}},
        {"op": "add_unit", "unit": ("Closed",), "set": {"name": "Inner"}},
        {"op": "remove", "seat": "script"},
        {"op": "remove", "unit": ("Other",)},
        {"unit": ("Closed",), "set": {"name": "Shut"}},
        {"seat": "bob", "unit": ("Other",)},
    ],
)
def test_a_form_may_change(change):
    new = changed(FILE, Change(**change))
    assert new != FILE
    assert found(new) == []


def test_a_role_that_chooses_a_model_keeps_the_rest_of_the_companys_handler():
    new = parse_company(changed(FILE, Change(seat="dev", set={"handler.agent.models": ["spare"]})))
    agent = new.seat("dev").handler.agent
    assert (agent.models, agent.system) == (("spare",), "Be brief")


@pytest.mark.certifies(442)
@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        ("[cat]", "[id]", "`handler.command` of script"),
        ("127.0.0.1:1", "127.0.0.1:3", "`models` of the company"),
        ("goal: Build", "handler: *run", "`handler.command` of dev"),
        ("goal: Build", "handler: {python: 'os:getpid'}", "`handler.python` of dev"),
        ("goal: Build", "handler: {program: claude}", "`handler.program` of dev"),
        ("goal: Build", 'goal: "\\x24{USER_KEY}"', "`goal` of dev, which has a ${NAME}"),
        ("goal: Build", 'goal: "$$${USER_KEY}"', "`goal` of dev"),
        ("goal: Build", "contact: {github_login: eve}", "`contact` of dev"),
        ("goal: Build", "tools: {mail: {write: [send]}}", "`tools.mail` of dev"),
        ("goal: Build", "workspace: {sandbox: 'off'}", "`workspace` of dev"),
        ("goal: Build", "kind: human", "`kind` of dev"),
        ("Sell ${USER_KEY}", "Say ${USER_KEY}", "`mission` of the company"),
        ("sandbox: required", "sandbox: 'off'", "`workspace` of the unit Closed"),
        ("    workspace: {sandbox: required}\n", "", "the settings of the unit Closed"),
        ("project: ENG", "project: ENG\n    tools: {x: {command: [id]}}", "of the unit Other"),
        ("{name: Bob,", "{name: Eve, handler: *run}\n  - {name: Bob,", "`handler.command` of eve"),
        ("handler: *run", "handler: {agent: {models: [main]}}", "the kind of handler of twin"),
        ("lead: ada", "lead: bob", "who approves for dev"),
    ],
)
def test_no_text_may_change(old, new, reason):
    assert reason in "\n".join(found(FILE.replace(old, new)))


def test_a_seat_cannot_leave_its_sandbox_by_a_move_or_as_a_new_hire():
    moved = changed(FILE, Change(seat="script", unit=("Other",)))
    assert found(moved) == ["what script inherits from its unit (workspace)"]
    own = "name: A\nhandler: {command: [cat]}\nroles: [{name: B, workspace: {sandbox: required}}]"
    hired = changed(own, Change(op="hire", set={"name": "C"}))
    assert "the sandbox of c" in found(hired, own)[0]


@pytest.mark.parametrize(
    "values",
    [
        {"handler.command": ["id"]},
        {"handler": "x"},
        {"tools.mail.command": "id"},
        {"tools.mail": "x"},
        {"goal": "${USER_KEY}"},
        {"name": "${USER_KEY}"},
        {"schedules": [{"name": "a", "cron": "0 9 * * *", "text": "${USER_KEY}"}]},
        {"handle": "other"},
    ],
)
def test_a_form_is_refused_at_once(values):
    with pytest.raises(Refused) as refused:
        changed(FILE, Change(seat="dev", set=values))
    assert refused.value.failure.code == "locked"
