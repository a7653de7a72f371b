"""Valid YAML is accepted, and a value that means something else than it seems gets a warning."""

import json

import pytest
from msgspec import structs

from crewlet.company import parse_company
from crewlet.company.yaml import LIBYAML_ABOVE
from tests.company.test_typos import CRON, DEV, errors, warnings

pytestmark = pytest.mark.slow

SPACED = """\
name:~Acme~# the company
~
~# a comment
mission:~"a\tb"~
vision:~|~# kept
  \tindented
  a\tb\t
policies:~[a,~b]~
roles:~
  -~name:~Dev~
    goal~:~c\td~
    backstory: one~
~
      two
"""


@pytest.mark.parametrize("ending", ["\n", "\r\n"])
@pytest.mark.parametrize("padding", ["", "#" * LIBYAML_ABOVE + "\n"], ids=["small", "large"])
def test_a_tab_that_separates_is_a_space_and_a_tab_in_a_text_is_kept(ending, padding):
    company = parse_company((SPACED.replace("~", "\t") + padding).replace("\n", ending))
    assert (company.name, company.policies) == ("Acme", ("a", "b"))
    assert (company.mission, company.vision) == ("a\tb", "indented\na\tb")
    assert (company.seats[0].goal, company.seats[0].backstory) == ("c\td", "one\ntwo")


def test_json_may_be_indented_with_tabs():
    text = json.dumps({"name": "Acme", "roles": [{"name": "Dev"}]}, indent="\t")
    assert structs.astuple(parse_company(text).seats[0])[:2] == ("dev", "Dev")


def test_a_file_with_tabs_gets_its_real_error_at_its_place():
    assert errors("name:\tAcme\nroles:\n\t- name: Dev\n") == [
        ("3:1", "YAML allows only spaces here, not a tab")
    ]
    assert errors(DEV + "    email:\t@dev\n")[0][0] == "4:12"
    assert "ends at ' #'" in warnings(DEV + "    goal: Fix\t#7\n")[0][1]


@pytest.mark.parametrize(
    "value",
    [
        "{topic} research",
        "{topic}",
        "{{topic}} research",
        "{{ topic }}",
        "{topic}: research",
        "{a} and {b}",
        "[WIP]",
        "[WIP]: research",
        "] research",
        "} research",
    ],
)
@pytest.mark.parametrize("key", ["goal: ", "responsibilities:\n      - "])
def test_a_text_that_starts_with_a_bracket_gets_the_advice_to_quote_it(key, value):
    [(_, message)] = errors(f"{DEV}    {key}{value}\n")
    assert f"a value that starts with {value[0]!r} needs quotes" in message


def test_a_real_mapping_gets_no_advice_to_quote_it():
    for line in ("contact: {github_login: a}}", "goal: {a: b}", "goal: [a, b]"):
        assert "quotes" not in errors(f"{DEV}    {line}\n")[0][1]


@pytest.mark.parametrize(
    ("cron", "step", "when"),
    [
        ("*/90 * * * *", "90 minutes", "hourly, at minute 0"),
        ("0 */36 * * *", "36 hours", "daily, at hour 0"),
        ("*/45 * * * *", "45 minutes", "at minutes 0 and 45"),
        ("0 9-17/12 * * *", "12 hours", "daily, at hour 9"),
        ("0 0 */45 * *", "45 days", "monthly, on day 1"),
        ("0 0 1 */18 *", "18 months", "yearly, in month 1"),
        ("0 9 * * MON/14", "14 days", "weekly, on weekday 1"),
    ],
)
def test_a_step_that_is_no_interval_gets_a_warning(cron, step, when):
    [(at, message)] = warnings(f'{CRON}"{cron}"\n')
    assert at == "7:15" and f"every {step}" in message and when in message


@pytest.mark.parametrize(
    "cron",
    ["*/60 * * * *", "0 */24 * * *", "*/30 9-17/4 * * *", "*/7 * */2 */6 *", "0 0 * * */7"],
)
def test_a_step_that_is_meant_gets_none(cron):
    assert warnings(f'{CRON}"{cron}"\n') == []


@pytest.mark.parametrize(
    ("line", "read", "other"),
    [
        ("budget: {day: 1.500 USD}", "1.5", "1500"),
        ("budget: {day: 2M tokens and 12.345 usd}", "12.345", "12345"),
        ("budget: {day: 1.500k tokens}", "1.5", "1500"),
        ("approvals: {expire_s: 86.400}", "86.4", "86400"),
        ("handler: {command: x, timeout_s: 1.800}", "1.8", "1800"),
    ],
)
def test_a_dot_that_may_separate_thousands_gets_a_warning(line, read, other):
    [(_, message)] = warnings(f"{DEV}{line}\n")
    assert f"is read as {read};" in message and f"write {other}" in message


@pytest.mark.parametrize(
    "line",
    [
        "budget: {day: 1.50 USD}",
        "budget: {day: 0.125 USD}",
        "budget: {day: 1500.000 USD}",
        "notification_coalesce_window_seconds: 1.500",
        "models: {m: {openai: m, price: {input: 3.125, output: 1}}}",
    ],
)
def test_a_dot_that_cannot_separate_thousands_gets_none(line):
    assert warnings(f"{DEV}{line}\n") == []
