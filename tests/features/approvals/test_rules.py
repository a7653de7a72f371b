"""The rules without I/O: who approves, what a clear answer is, and what a person is shown."""

import pytest

from crewlet.company import check_text, parse_company
from crewlet.features.approvals.grammar import Answer, read_answer
from crewlet.features.approvals.wording import canonical
from crewlet.sources import adf
from crewlet.sources.plane import source as plane

PEOPLE = "{name: Ada, kind: human, manages: [a]}, {name: Bob, kind: human}"


def test_the_innermost_approvers_win_over_managers_and_all_humans() -> None:
    company = parse_company(
        f"{{name: O, roles: [{PEOPLE}, name: A, name: B], units: [{{name: U, approvers: [Bob], "
        "roles: [name: C, {name: D, approvers: [ada]}, {name: E, approvers: []}]}]}"
    )
    found = [company.approvers_of(handle) for handle in "abcde"]
    assert found == [("ada",), ("ada", "bob"), ("bob",), ("ada",), ()]


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ("approvers: [a]", "a is an agent"),
        ("approvers: [adda]", "no role is called"),
        ("notify: {command: []}", "empty"),
    ],
)
def test_a_wrong_key_is_reported(keys: str, problem: str) -> None:
    (found,) = check_text(f"{{name: O, roles: [{PEOPLE}, name: A], {keys}}}")
    assert problem in str(found)


@pytest.mark.parametrize(
    ("said", "answer"),
    [
        ("<@U1> Approved.", Answer("yes")),
        ("yes `approval-0123456789`", Answer("yes", "", "approval-0123456789")),
        ("NO", Answer("no")),
        ("no approval-0123456789, too risky", Answer("no", "too risky", "approval-0123456789")),
        ("yes?", Answer("text", "yes?")),
        ("yesterday", Answer("text", "yesterday")),
        ("no idea", Answer("text", "no idea")),
        ("yes\nbut later", Answer("text", "yes\nbut later")),
    ],
)
def test_an_answer_is_read(said: str, answer: Answer) -> None:
    assert read_answer(said) == answer


def test_arguments_are_shown_as_they_are_sent() -> None:
    assert canonical('{"b":1, "a":"é\\u202e", "b":2}') == '{"a": "é\\u202e", "b": 2}'


ID = "approval-0123456789"
QUOTED = f"> @ada dev asks for approval\n> Reply `yes {ID}` or `no {ID}` here"


@pytest.mark.certifies(297)
@pytest.mark.parametrize(
    ("said", "answer"),
    [
        (f"{QUOTED}\n\nyes", Answer("yes", "", ID)),
        (f"{QUOTED}\r\n\r\nno, not today", Answer("no", "not today", ID)),
        (
            f"yes\n\nOn Sat, Dec 26, 2026 at 9:00 Dev <a@b.test> wrote:\n\n{QUOTED}",
            Answer("yes", "", ID),
        ),
        ("yes\n\nOn Sat, 26 Dec 2026, Dev <\na@b.test>\nwrote:\n> merge?", Answer("yes")),
        ("Yes\n\nSent from my iPhone\n\nAm 26.12.2026 schrieb Dev:\n> merge?", Answer("yes")),
        (f"Yes.\n-- \nAda\n\n-----Original Message-----\nReply no {ID}", Answer("yes", "", ID)),
        (f"`yes {ID}`", Answer("yes", "", ID)),
        (f"`no {ID}`, too risky", Answer("no", "too risky", ID)),
        (f"{{{{yes {ID}}}}}", Answer("yes", "", ID)),
        ("@dev **Yes**!", Answer("yes")),
        ("```\ncrewlet approve\n```", Answer("yes")),
        (f"{{quote}}Reply no {ID}{{quote}}\nyes", Answer("yes", "", ID)),
        (">>>\nno\n>>>\nyes", Answer("yes")),
    ],
)
def test_quotes_mail_and_styles_around_an_answer_are_ignored(said: str, answer: Answer) -> None:
    assert read_answer(said) == answer


@pytest.mark.certifies(292)
@pytest.mark.parametrize(
    "said",
    [
        "> yes",
        "> yes\n\nWho said that?",
        "{quote}yes{quote}",
        "bq. yes",
        ">>>\nyes",
        "~~yes~~",
        "yes\nOn 3 conditions:\n> CI is green",
        f"{QUOTED}\n> approval-aaaaaaaaaa\n\nyes",
        adf.text({"type": "blockquote", "content": [{"type": "text", "text": "yes"}]}),
        plane._plain({"c_html": "<blockquote>yes</blockquote>", "c_stripped": "yes"}, "c"),
    ],
)
def test_a_quoted_or_conditional_yes_is_none(said: str) -> None:
    assert read_answer(said).answer == "text"
