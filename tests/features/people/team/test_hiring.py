"""What a hire gets, and what a removal leaves behind."""

import pytest

from crewlet.company import parse_company
from crewlet.features.people.team.changes import Change, changed
from crewlet.features.people.team.rules import violations
from tests.features.people.team.test_routes import FILE, patch, row, with_file

COMPANY = """\
name: Acme
models: {main: {openai: m}}
handler: {agent: {models: [main]}}
roles:
  - name: Dev
    workspace: {repo: "https://git.example/app", token: "${GIT}", network: [], approve: [push]}
"""
ENV = {"GIT": "a-token-for-git", "OPENAI_API_KEY": "a-key-for-models"}
HIRE = Change(op="hire", set={"name": "Kim"}, workspace_of="dev")


def test_a_hire_works_where_a_colleague_works():
    new = parse_company(changed(COMPANY, HIRE, ENV), env=ENV)
    assert new.workspaces["kim"] == new.workspaces["dev"]
    assert violations(parse_company(COMPANY, env=ENV), new, ENV) == []


@pytest.mark.certifies(442)
@pytest.mark.parametrize(("old", "new"), [("git.example", "other.example"), ("push", "run")])
def test_a_hire_gets_no_other_repository_and_no_other_rules(old, new):
    text = new.join(changed(COMPANY, HIRE, ENV).rsplit(old, 1))
    found = violations(parse_company(COMPANY, env=ENV), parse_company(text, env=ENV), ENV)
    assert found[0].startswith("`workspace` of kim")


@pytest.mark.real
def test_removing_a_seat_names_its_open_items(tmp_path):
    (path := tmp_path / "company.yaml").write_text(FILE + "project: ENG\n")

    async def test(node, http):
        for state in ("todo", "done", "review"):
            await http.post("/work", json={"title": "Fix", "assignee": "ops", "state": state})
        tried = row(await patch(http, 1, {"op": "remove", "seat": "ops"}, dry_run=True))
        assert tried["warnings"][-1].endswith("assign them anew: ENG-1, ENG-3")

    with_file(path, test)
