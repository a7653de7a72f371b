"""Everyday typing mistakes get a message with the cause, or a warning if the file is valid."""

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crewlet.company import check_node_settings, check_text, parse_company
from crewlet.company.load import parse_stored, read_company
from crewlet.company.problems import Report
from crewlet.company.yaml import LIBYAML_ABOVE

pytestmark = pytest.mark.slow

DEV = "name: Acme\nroles:\n  - name: Dev\n"
GITHUB = 'integrations: {github: {secret: "${HOOK}"}}\n'
CRON = DEV + "    schedules:\n      - name: sweep\n        text: Look\n        cron: "


def errors(text):
    found = check_text(text, env={"HOOK": "word"})
    return [(f"{each.line}:{each.column}", each.message) for each in found]


def warnings(text, secret="word"):
    file = read_company(text, Report("acme.yaml"), {"HOOK": secret})
    file.accepted()
    return [(f"{each.line}:{each.column}", each.message) for each in file.report.warnings]


@pytest.mark.field("A16")
@pytest.mark.parametrize(
    ("text", "place", "cause"),
    [
        (DEV + "   handle: dev\n", "4:4", "the nearest keys above start in column 5"),
        (DEV + "  handle: dev\n", "4:3", "the nearest keys above start in column 5"),
        (DEV + "     handle: dev\n", "4:6", "start a key in column 5"),
        (DEV + " - name: Ops\n", "4:2", "list entries above start in column 3"),
        (CRON + "*/5 * * * *\n", "7:15", "a value that starts with '*' needs quotes"),
        (CRON + "* * * * *\n", "7:15", "a value that starts with '*' needs quotes"),
        (DEV + "    goal: 'Don't break it'\n", "4:16", "an apostrophe ends a text"),
        (DEV + '    goal: "Fast" and safe\n', "4:18", "goes on after its closing quote"),
        (DEV + '    goal: "Fast\n    backstory: x\n', "4:11", "is not closed"),
        (DEV + '    goal: "Fast\n    backstory: "x"\n', "4:11", "is not closed"),
        (DEV + "policies: [a, b\nvision: x\n", "4:11", "the bracket is not closed"),
        (DEV + '    goal: "Tidy C:\\work"\n', "4:20", "use single quotes"),
        (DEV + "    goal: [urgent] fix\n", "4:11", "starts with '[' needs quotes"),
        (DEV + "    email: @dev\n", "4:12", "starts with '@' needs quotes"),
        (DEV + "    goal: \u201cNote: x\u201d\n", "4:11", "typographic quotes"),
        (DEV + "integrations: {github: {secret: ${HOOK}}}\n", "4:33", 'write "${NAME}"'),
        (DEV.replace("name: Acme", "name:Acme"), "1:1", "a space after the ':'"),
        (DEV + "    goal:Build\n", "4:5", "a space after the ':'"),
        (DEV.replace("name: Dev", "name:Dev"), "3:5", "a space after the ':'"),
        (DEV.replace("- name", "-name"), "3:3", "a space after the '-'"),
        (DEV + "  -name: Ops\n", "4:3", "a space after the '-'"),
        (DEV.replace("- name", "\u2022 name"), "3:3", "a plain '-'"),
        (DEV.replace("roles:", "roles"), "2:1", "add the ':'"),
        (DEV.replace("name: Acme", "name = Acme"), "1:1", "`key: value`"),
        (f"```yaml\n{DEV}```\n", "1:1", "Markdown code fence"),
        (DEV + "routes: [{on: github/*, to: DEV}]\n", "4:29", "did you mean 'dev'?"),
        (DEV + "routes: [{on: GitHub/*, to: dev}]\n", "4:15", "did you mean 'github'?"),
        (DEV + "    kind: \uff48\uff55\uff4d\uff41\uff4e\n", "4:11", "did you mean 'human'?"),
        (DEV + "    GOAL: Build\n", "4:5", "did you mean 'goal'?"),
        (DEV + "handler: ./work.sh\n", "4:10", "`handler: {command: ./work.sh}`"),
        (DEV + "handler: work:answer\n", "4:10", "`handler: {python: work:answer}`"),
        ("name: Acme\nroles: [dev]\n", "2:9", "`- {name: Developer}`"),
        (DEV.encode("utf-16"), "1:1", "the mark of UTF-16"),
    ],
)
def test_a_typing_mistake_is_reported_at_its_place_with_the_fix(text, place, cause):
    [(at, message)] = errors(text)
    assert cause in message
    assert at == place


@pytest.mark.field("R30")
@pytest.mark.parametrize("space", ["\u00a0", "\u202f", "\u3000", "\u200b"])
@pytest.mark.parametrize(
    ("text", "place"),
    [
        (DEV + "___ goal: Build\n", "4:1"),
        (DEV + "  __goal: Build\n", "4:3"),
        (DEV.replace("name: Acme", "name:_Acme"), "1:6"),
        (DEV.replace("name: Acme", "name_: Acme"), "1:5"),
        (DEV.replace("- name", "-_name"), "3:4"),
        (DEV.replace("name: Dev", "name:_Dev"), "3:10"),
        (DEV + "_\nmission: Build\n", "4:1"),
    ],
)
def test_a_space_that_yaml_takes_for_text_is_the_only_error(text, place, space):
    [(at, message)] = errors(text.replace("_", space))
    assert at == place
    assert f"U+{ord(space):04X}" in message


@pytest.mark.field("R30")
def test_a_no_break_space_is_named_in_a_node_file(tmp_path: Path):
    (tmp_path / "node.yaml").write_text("api:\n\u00a0 port: 1\n", encoding="utf-8")
    [problem] = check_node_settings(tmp_path / "node.yaml", env={})
    assert (problem.line, problem.column) == (2, 1)
    assert "no-break space" in problem.message


def test_a_no_break_space_inside_a_text_is_kept_and_hides_no_error():
    text = DEV + "    goal: |\n      \u00a0indented\npolicies:\n  - Dr\u00a0Who decides\n"
    assert parse_company(text).policies == ("Dr\u00a0Who decides",)
    assert [place for place, _ in errors(text + "colour: red\n")] == ["8:1"]


@pytest.mark.field("R28")
@pytest.mark.parametrize("style", [">", "|", ">+"])
def test_a_single_line_may_be_written_as_a_block(style):
    text = """\
name: ~Acme
units:
  - name: ~Core
    lead: ~dev
roles:
  - name: ~Senior Developer
    handle: ~dev
    manages:
      - ~ops
    schedules:
      - name: sweep
        text: Look
        cron: ~0 9 * * *
        timeout_s: ~60
  - name: Ops
routes:
  - event: ~github/push
    to: ~dev
    where:
      branch: ~main
integrations:
  github:
    secret: ~${HOOK}
"""
    company = parse_company(text.replace("~", f"{style}\n{' ' * 12}"), env={"HOOK": "word"})
    dev, [route] = company.seats[0], company.routes
    assert (company.name, company.units[0].lead) == ("Acme", "dev")
    assert (dev.name, dev.handle, dev.manages) == ("Senior Developer", "dev", ("ops",))
    assert (route.event, route.to, route.where) == ("github/push", "dev", {"branch": "main"})
    assert company.secrets() == ["word"]


def test_a_block_of_two_lines_is_still_no_single_line():
    [(_, message)] = errors(DEV.replace("Acme", "|\n  Acme\n  Works"))
    assert "more than one line" in message


@pytest.mark.field("A14")
@pytest.mark.parametrize(
    ("more", "place"),
    [
        ("    goal: Look after issue #7\n", "4:11"),
        ("policies:\n  - Post in #general\n", "5:5"),
        ("handler:\n  command: notify #ops\n", "5:12"),
        pytest.param(
            f"    goal: caf\u00e9 \U0001f600 #7\n# {'x' * LIBYAML_ABOVE}\n", "4:11", id="large"
        ),
    ],
)
def test_a_text_that_a_comment_cuts_short_gets_a_warning(more, place):
    [(at, message)] = warnings(DEV + more)
    assert at == place
    assert "quote the whole value" in message


@pytest.mark.field("A14")
def test_a_value_that_is_all_comment_is_refused_with_the_cause():
    assert "starts a comment" in errors(DEV + "    goal: #1 in reviews\n")[-1][1]


@pytest.mark.parametrize(
    "more",
    [
        "    goal: Build # a comment\n",
        '    goal: "Look after issue #7" #quoted\n',
        "    goal: Write C#7\n",
        "    kind: agent #default\nnotification_rate_limit: 5 #each second\n",
        "    goal: \u201cFast\u201d is our word for \u201csoon\u201d\n",
        '    goal: "\u201cFast\u201d"\n',
    ],
)
def test_ordinary_comments_and_quotations_get_no_warning(more):
    assert warnings(DEV + more) == []


@pytest.mark.field("A17.1")
@pytest.mark.parametrize(
    ("more", "cause"),
    [
        ("    goal: \u201cBuild\u201d\n", "typographic quotes"),
        ("    goal: \u2018Don\u2019t wait\u2019\n", "typographic quotes"),
        ("    goal: \u201eBauen\u201c\n", "typographic quotes"),
        ("units: [{name: Core\u00a0Team}]\n", "no-break space"),
        ("units: [{name: Pru\u0308fung}]\n", "decomposed letters"),
        ("    goal: Build\u00a0# soon\n", "no-break space"),
        ("    contact:\n      github_login: https://github.com/acme-dev/\n", "probably 'acme-dev'"),
        ("    contact:\n      gitlab_username: gitlab.com/acme.dev\n", "probably 'acme.dev'"),
    ],
)
def test_pasted_quotes_and_profile_urls_get_a_warning(more, cause):
    [(_, message)] = warnings(DEV + more)
    assert cause in message


@pytest.mark.field("A9")
@pytest.mark.parametrize(
    ("event", "cause"),
    [
        ("github/issue.opened", "did you mean 'github/issues.opened'?"),
        ("github/Issues.Opened", "did you mean 'github/issues.opened'?"),
        ("github/issues", "did you mean 'github/issues.*'?"),
        ("github/isues.*", "did you mean 'github/issues.*'?"),
        ("github/push.*", "did you mean 'github/push'?"),
        ("jira/issue_created", "the file has no `integrations.jira`"),
        ("generic/*", "the file has no `integrations.generic`"),
        ("github/*", None),
        ("github/pull_request*", None),
        ("github/push", None),
        ("github/repository_dispatch.deploy", None),
    ],
)
def test_a_route_that_no_known_event_can_take_gets_a_warning(event, cause):
    found = warnings(DEV + GITHUB + f"routes:\n  - on: {event}\n    to: dev\n")
    assert [(place, cause in message) for place, message in found] == [("6:9", True)] * bool(cause)


@pytest.mark.field("A9")
def test_a_route_on_a_type_of_a_sender_without_types_gets_a_warning():
    text = DEV + 'integrations: {generic: {ci: {secret: "${HOOK}", header: X-Key}}}\n'
    text += "routes: [{on: generic/ci/failed, to: dev}, {on: generic/ci/*, to: dev}]\n"
    [(_, message)] = warnings(text)
    assert "has no `event` path" in message
    assert warnings(text.replace("X-Key", "X-Key, event: kind")) == []


@pytest.mark.field("R25")
@pytest.mark.parametrize(
    ("secret", "cause"),
    [
        ("hunter2\n", "ends with a line break"),
        ("hunter2\r", "ends with a line break"),
        (" hunter2", "white space"),
        ('"hunter2"', "in quotes"),
        ("'hunter2'", "in quotes"),
    ],
)
def test_a_secret_with_white_space_or_quotes_gets_a_warning_and_is_not_shown(secret, cause):
    [(place, message)] = warnings(DEV + GITHUB, secret)
    assert place == "4:33"
    assert cause in message
    assert "hunter" not in message
    assert parse_company(DEV + GITHUB, env={"HOOK": secret}).secrets() == [secret]


@settings(max_examples=150, derandomize=True, deadline=None)
@given(st.lists(st.tuples(st.integers(0, 200), st.sampled_from(" \n\r:-#'\"[]{}*>\\\u00a0\u201c"))))
def test_no_mistyped_file_raises_or_reports_a_place_outside_it(edits):
    text = CRON + "0 9 * * *\n" + GITHUB
    for index, character in edits[:4]:
        text = text[:index] + character + text[index:]
    for problem in check_text(text, env={"HOOK": "word"}):
        assert 1 <= problem.line <= len(text.splitlines()) + 1
        assert problem.column >= 1


@pytest.mark.certifies(4480)
def test_two_schedules_of_one_name_on_one_line_are_refused_unless_stored():
    one, two = (f"{{name: sweep, text: Look, cron: 0 {hour} * * *}}" for hour in (9, 17))
    text = f"{DEV}    schedules: [{one}, {two}]\n"
    [(_, message)] = errors(text)
    assert "a schedule 'sweep' is already defined on line 4" in message
    assert len(parse_stored(text).schedules) == 2
