"""External accounts are compared ignoring case and belong to one seat each."""

import pytest

from crewlet.company import Company, check_text, parse_company

TEXT = """\
name: Octo
roles:
  - name: Dev
    email: Dev@Octo.example
    contact: {github_login: octo-dev, gitlab_username: Octo.Dev}
  - name: Ops
    contact: {github_login: OPS-Bot}
  - name: Robot
    contact: {github_login: "robot[bot]"}
"""


@pytest.fixture
def company() -> Company:
    return parse_company(TEXT, env={})


@pytest.mark.field("C13")
@pytest.mark.parametrize(
    ("kind", "account", "handle"),
    [
        ("github_login", "Octo-Dev", "dev"),
        ("github_login", "OCTO-DEV", "dev"),
        ("github_login", "ops-bot", "ops"),
        ("github_login", "ROBOT[BOT]", "robot"),
        ("gitlab_username", "octo.dev", "dev"),
        ("email", "dev@octo.EXAMPLE", "dev"),
    ],
)
def test_account_lookup_ignores_case(
    company: Company, kind: str, account: str, handle: str
) -> None:
    seat = company.by_contact(kind, account)
    assert seat is not None and seat.handle == handle


@pytest.mark.field("C13")
@pytest.mark.parametrize(
    ("kind", "account"),
    [
        ("github_login", "ops-bot[bot]"),
        ("github_login", "robot"),
        ("github_login", "@octo-dev"),
        ("github_login", "octo"),
        ("github_login", ""),
        ("github_login", " "),
        ("gitlab_username", "octo-dev"),
        ("slack_user_id", ""),
        ("email", ""),
    ],
)
def test_a_different_account_matches_no_seat(company: Company, kind: str, account: str) -> None:
    assert company.by_contact(kind, account) is None


def test_an_unknown_kind_of_account_raises_value_error(company: Company) -> None:
    with pytest.raises(ValueError, match="no kind of contact called 'telegram'"):
        company.by_contact("telegram", "x")


@pytest.mark.field("C13")
@pytest.mark.parametrize(
    ("kind", "one", "other"),
    [
        ("github_login", "Octo-Dev", "octo-dev"),
        ("gitlab_username", "dev", "DEV"),
        ("slack_user_id", "U01", "u01"),
        ("atlassian_account_id", "5b10a", "5B10A"),
        ("email", "A@b.c", "a@B.c"),
    ],
)
def test_one_account_belongs_to_one_seat(kind: str, one: str, other: str) -> None:
    def role(name: str, account: str) -> str:
        key = f"{kind}: {account}" if kind == "email" else f"contact: {{{kind}: {account}}}"
        return f"  - name: {name}\n    {key}\n"

    [problem] = check_text("name: Octo\nroles:\n" + role("A", one) + role("B", other), env={})
    assert problem.line == 6
    assert problem.message == (
        f"the account {other!r} already belongs to 'A' on line 4 (case is ignored)"
    )


def test_a_contact_block_shared_by_two_roles_is_refused() -> None:
    [problem] = check_text(
        "name: Octo\nroles:\n  - {name: A, contact: &c {github_login: x}}\n"
        "  - {name: B, contact: *c}\n",
        env={},
    )
    assert problem.path == "roles[1].contact.github_login" and "'A' on line 3" in problem.message


@pytest.mark.field("C13")
def test_handles_are_case_sensitive(company: Company) -> None:
    assert company.seat("Dev") is None and company.seat("DEV") is None
    [problem] = check_text("name: Octo\nroles:\n  - {name: A, handle: Dev}\n", env={})
    assert problem.path == "roles[0].handle"


def test_two_seats_may_use_one_name_in_different_systems() -> None:
    contact = "contact: {github_login: dev, gitlab_username: dev}"
    assert not check_text(f"name: Octo\nroles:\n  - {{name: A, {contact}}}\n", env={})


@pytest.mark.parametrize(
    ("key", "value", "sentence"),
    [
        ("github_login", "'@dev'", "write '@dev' without the '@'"),
        ("github_login", "octo dev", "'octo dev' must not contain a space"),
        ("slack_user_id", "' U01'", "the text ' U01' starts or ends with a space"),
        ("plane_user_id", "''", "the text is empty"),
    ],
)
def test_an_invalid_account_is_refused(key: str, value: str, sentence: str) -> None:
    text = f"name: Octo\nroles:\n  - name: A\n    contact:\n      {key}: {value}\n"
    [problem] = check_text(text, env={})
    assert (problem.line, problem.message) == (5, sentence)


@pytest.mark.parametrize("email", ["dev", "@octo.example", "a@b@c", "dev@"])
def test_an_invalid_email_address_is_refused(email: str) -> None:
    [problem] = check_text(f"name: Octo\nroles:\n  - {{name: A, email: '{email}'}}\n", env={})
    assert problem.message == f"{email!r} is not an e-mail address"
