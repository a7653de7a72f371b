"""The `openai` handler block of the company file."""

import pytest

from crewlet.company import check_text, parse_company
from crewlet.company.sections.endpoint import BASE_URL, DEFAULT_ROUNDS

ENV = {"K": "sk-secret-1", "BAD": "sk secret", "ALSO": "sk-secret-2"}


def company(handler: str, role: str = "{name: Dev}") -> str:
    return f"name: T\nhandler: {handler}\nroles:\n  - {role}\n"


def test_an_endpoint_gets_defaults_and_its_key_is_hidden() -> None:
    loaded = parse_company(company("{openai: {model: m-1, key: '${K}'}}"), env=ENV)
    spec = loaded.handler_of(loaded.seats[0])
    assert spec is not None and spec.openai is not None
    endpoint = spec.openai
    assert (endpoint.base_url, endpoint.rounds, endpoint.temperature) == (
        BASE_URL,
        DEFAULT_ROUNDS,
        None,
    )
    assert endpoint.key is not None and endpoint.key.reveal() == "sk-secret-1"
    assert "sk-secret" not in repr(spec) + repr(loaded) + loaded.source_text


def test_api_keys_are_listed_among_the_secrets() -> None:
    role = "{name: Dev, handler: {openai: {model: m, key: '${ALSO}'}}}"
    loaded = parse_company(company("{openai: {model: m, key: '${K}'}}", role), env=ENV)
    assert loaded.secrets() == ["sk-secret-1", "sk-secret-2"]


@pytest.mark.parametrize(
    ("handler", "fault"),
    [
        ("{openai: {key: '${K}'}}", "the key 'model' is missing"),
        ("{openai: {model: m, key: sk-1}}", "a secret must not be written into the file"),
        ("{openai: {model: m, key: '${BAD}'}}", "must be printable ASCII without spaces"),
        ("{openai: {model: m, base_url: models}}", "is not a valid URL; write it like https://api"),
        ("{openai: {model: m, base_url: 'http://u:p@h/v1'}}", "must not contain a user name"),
        ("{openai: {model: m, temperature: 3}}", "a number from 0 to 2"),
        ("{openai: {model: m}, command: [x]}", "found `command` and `openai`"),
    ],
)
def test_an_invalid_endpoint_is_reported(handler: str, fault: str) -> None:
    problems = [str(problem) for problem in check_text(company(handler), env=ENV)]
    assert len(problems) == 1 and fault in problems[0], problems
    assert "sk secret" not in problems[0]
