"""The edit that gives a person of the forge a role leaves a valid file."""

import re

import pytest

from crewlet.company import parse_company
from crewlet.features.landing.forge.missing_roles import how_to_add

pytestmark = pytest.mark.certifies(1592)

COMPANY = """
name: Acme
roles:
  - {name: Ada, kind: human, manages: [Dev], contact: {gitea_login: fixer}}
  - {name: Bob, kind: human, contact: {gitea_login: robert}}
  - {name: Eve, kind: human}
  - {name: Dev}
  - {name: Q A}
"""


@pytest.mark.parametrize(("login", "role"), [("ada", "Ada"), ("EVE", "Eve")])
def test_a_role_that_exists_gets_the_contact(login, role):
    edit = how_to_add(parse_company(COMPANY), "gitea", login, "Fixer")
    assert edit == f"set `contact: {{gitea_login: {login}}}` in the role {role}"


@pytest.mark.parametrize(
    "login", ["carol", "bob", "Dev", "q.a", "q_a", "007", "null", "no", "crewlet", "operator"]
)
def test_a_new_role_takes_no_other_roles_name(login):
    edit = how_to_add(parse_company(COMPANY), "gitea", login, "fixer")
    company = parse_company(f"{COMPANY}  - {re.search('`(.*?)`', edit)[1]}")
    assert company.by_contact("gitea_login", login) is company.seats[-1]
    assert company.resolve("Dev").is_agent
