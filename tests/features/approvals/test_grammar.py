"""What a comment means. No other comment changes that."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crewlet.company import parse_company
from crewlet.features.approvals.grammar import (
    Answer,
    ParsedComment,
    has_words,
    named_keys,
    read_answer,
    read_comment,
    refused_keys,
    why_no_automerge,
)
from crewlet.features.approvals.names import own_names
from crewlet.sources.mentions import has_question

pytestmark = [pytest.mark.quick, pytest.mark.certifies(1500)]

ID = "approval-0123456789"
OTHER = "approval-aaaaaaaaaa"
YES = "crewlet approve"
MAIL = "On Mon, 4 Jan 2027, Dev <dev@example.org> wrote:\n> Shall I fix that?"
MEANINGS = {
    "go-ahead": (
        f"{YES}|Crewlet Approve.|CREWLET  APPROVE!|`{YES}`|`{YES}`.|**{YES}**|{{{{{YES}}}}}|"
        f"```\n{YES}\n```|@dev {YES}|@dev, `{YES}`|{YES} @Crewlet|{YES} {ID}|{YES} `{ID}`|"
        f"{YES} eng-1|> Wait\n\n{YES}|{YES}\n\n{MAIL}|{YES}\n\nSent from my iPhone|"
        f"  {YES}\r\n|crewlet\u00a0approve|Thanks! {YES}|LGTM\n\n`{YES}`|{YES}. Thank you!|"
        f"Thanks @dev, nice work. {YES} ENG-1, thanks"
    ),
    "no": (
        "crewlet refuse|`crewlet refuse`|Crewlet refuse, wrong price|crewlet refuse ENG-1|"
        f"crewlet refuse {ID} ask @bob...|crewlet refuse\nIt needs VAT|Thanks, crewlet refuse|"
        "crewlet refuse UTF-8 is wrong here|crewlet refuse sha-256"
    ),
    "courtesy": (
        "Thanks!|thank you|Thanks @dev|LGTM|Looks great, thanks a lot.|Nice work.\r\nThank you|"
        "**LGTM**|Looks good to me|Well done"
    ),
    "words": (
        f"yes|approve|Approved|Yes please|yes {ID}|merge it|ship it|no|No, wrong price|ok|+1|"
        "\U0001f44d|Great|Perfect, thanks|Thanks \U0001f44d|LGTM?|~~LGTM~~|LGTM once rebased|"
        "Thanks, but wait|> Do not merge\n\nThanks|Thanks @bob||@dev|@crewlet approve|"
        f"{YES}?|{YES}d|{YES}...|{YES} tomorrow|{YES}\nafter Friday|do not {YES}|@bob {YES}|"
        f"{YES} @bob|{YES} ENG-2|{YES} ENG-11|{YES} {ID} {OTHER}|> {YES}|~~{YES}~~|- [ ] {YES}|"
        f"On a.txt, line 1:\n{YES}|> {ID} or {OTHER}\n\n{YES}|crewlet\napprove|crewlet refused|"
        "crewlet refuse ENG-2 it is wrong|@bob crewlet refuse|crewlet refuse?|"
        f"crewlet refuse OPS-2 it is wrong|{YES} UTF-8|ok, {YES}|Thanks, but {YES}|thx{YES}|"
        f"Thanks! {YES} tomorrow|{YES}, thanks. Wait"
    ),
}


@pytest.mark.parametrize("meaning", MEANINGS)
def test_the_whole_comment_decides(meaning):
    comments = MEANINGS[meaning].split("|")
    names = ("dev", "crewlet")
    read = {one: read_comment(one, names, "ENG-1", ["OPS"]).meaning for one in comments}
    assert read == dict.fromkeys(comments, meaning)


def test_a_command_keeps_its_request_and_its_reason():
    assert read_comment(f"{YES} {ID}") == ParsedComment("go-ahead", "", ID)
    assert read_comment(f"> Reply `{YES} {ID}`\n\n{YES}") == ParsedComment("go-ahead", "", ID)
    assert read_comment(f"> {OTHER}\n\n{YES} {ID}") == ParsedComment("go-ahead", "", ID)
    assert read_comment(f'crewlet refuse {ID} "Ask @kim"') == ParsedComment("no", "Ask @kim", ID)
    assert read_comment("`crewlet refuse` add VAT") == ParsedComment("no", "add VAT")
    assert read_comment("crewlet refuse UTF-8 is wrong") == ParsedComment("no", "UTF-8 is wrong")
    assert read_comment(f"{YES} ENG-1").meaning == "words"  # a chat has no key


@pytest.mark.certifies(1315)
def test_only_courtesy_leaves_an_approving_review_without_words():
    bare = ["", "LGTM", "Looks good to me, thanks!", ":+1:", "ok", "+1 \U0001f44d\U0001f3fd", YES]
    more = ["LGTM after Friday", "not ok", "ok?", "-1", "\U0001f44e", "Ship it", "> Wait\n\nLGTM"]
    assert list(filter(has_words, bare + more)) == more


def test_a_question_and_the_terminal_keep_yes_and_no():
    for said in ("yes", "Approve.", "@bob yes", YES):
        assert read_answer(said) == Answer("yes")
    assert read_answer("no, add VAT") == read_answer("crewlet refuse add VAT")
    assert read_answer("merge it") == Answer("text", "merge it")


def test_one_word_answers_no_two_quoted_requests():
    for word in ("yes", "no"):
        said = f"> {ID} and {OTHER}\n\n{word}"
        assert read_answer(said) == Answer("text", said)
        assert read_answer(f"> {ID}\n\n{word}") == Answer(word, "", ID)


PIECES = (
    *("yes", "approve", "Approved", "merge it", "ship it", "please", "LGTM", "thanks", "ok", "no"),
    *("crewlet", "@crewlet", "@dev", "@bob", "ENG-1", ID, "\U0001f44d", "+1", f"\n> {YES}\n"),
    *(" ", " ", " ", "\n", "`", "*", ".", "!", "?", ",", "> ", "\n\n"),
)


def lacks_command(text):
    """The names of the agent and code marks are ignored, also between the two words."""
    own = "\n".join(line for line in text.split("\n") if not line.lstrip().startswith(">"))
    return not re.search(r"(?i)(?<!@)crewlet(?:[\s`*]|@dev|@crewlet)+approve", own)


without_command = st.lists(st.sampled_from(PIECES), max_size=6).map("".join).filter(lacks_command)


@pytest.mark.certifies(2551)
@given(without_command | st.text().filter(lacks_command))
def test_no_text_without_the_command_is_a_yes(text):
    assert read_comment(text, ("dev", "crewlet"), "ENG-1").meaning != "go-ahead"


def test_a_question_mark_counts_outside_code_and_links():
    asking = ["Hold it?", "Seen https://a.test/b?", "\u597d\u5417\uff1f", "> Hold it?\n\nHm"]
    others = ["`a ? b`", "```\nwhy?\n```", "https://a.test/?q=1", "[why?](https://a.test)"]
    assert list(filter(has_question, asking + others)) == asking


def test_a_login_that_a_person_shares_is_not_the_nodes_name():
    roles = "[{name: Ada, kind: human, contact: {github_login: Lovelace}}, {name: Dev}]"
    company = parse_company(f"{{name: A, roles: {roles}}}")
    assert own_names(company, "dev", "lovelace", "Fixer") == {"crewlet", "dev", "fixer"}


PROJECTS = ("ENG", "OPS")


@pytest.mark.certifies(3582)
@pytest.mark.parametrize(
    ("said", "refused"),
    [
        ("crewlet refuse ENG-4", {"ENG-4": ""}),
        ("@lead `crewlet refuse eng-4`", {"ENG-4": ""}),
        ("**Crewlet refuse ENG-4**: wrong price\nThanks", {"ENG-4": "wrong price"}),
        ("Sorry. crewlet refuse `OPS-2`, not yet", {"OPS-2": "not yet"}),
        ("crewlet refuse ENG-4\ncrewlet refuse ENG-5 late", {"ENG-4": "", "ENG-5": "late"}),
        ("crewlet refuse ENG-4\ncrewlet automerge", {"ENG-4": ""}),
        ("> crewlet refuse ENG-4\nWhy?", {}),
        ("```\ncrewlet refuse ENG-4\n```\nis what the log has", {}),
        ("```\ncrewlet refuse ENG-4\n```", {"ENG-4": ""}),
        ("crewlet refuse UTF-8 is wrong", {}),
        ("crewlet refuse ENG-4a", {}),
        ("x" * 200_000 + " crewlet refuse ENG-4", {"ENG-4": ""}),
    ],
    ids=lambda value: str(value)[:40],
)
def test_a_refusal_names_its_item_wherever_it_stands(said, refused):
    assert refused_keys(said, PROJECTS) == refused


@pytest.mark.certifies(3582)
@pytest.mark.parametrize(
    ("said", "named"),
    [
        ("Do not merge ENG-4", ["ENG-4"]),
        ("Stop eng-4, (OPS-12) and _ENG-5_. ENG-4 first!", ["ENG-4", "OPS-12", "ENG-5"]),
        ("ENG-4/ENG-5 and ENG-6's tests", ["ENG-4", "ENG-5", "ENG-6"]),
        ("Hold https://example.org/work/ENG-4", ["ENG-4"]),
        ("Do not merge `ENG-4`", ["ENG-4"]),
        ("UTF-8, SHA-256, LENG-4 and ENG-4x", []),
        ("> Is ENG-4 done?\nI think so", []),
        ("Run `git log ENG-4`, {{grep ENG-5}} or\n```\nENG-6\n```", []),
        ("Do it as in ENG-4\ncrewlet automerge", []),
    ],
)
def test_a_key_is_named_outside_quotations_code_and_automerge(said, named):
    assert list(named_keys(said, PROJECTS)) == named


@pytest.mark.certifies(3583)
@pytest.mark.parametrize(
    ("said", "sets", "why_not"),
    [
        ("crewlet automerge", True, ""),
        ("Use tabs\n`crewlet automerge eng-7`", True, ""),
        ("crewlet automerge ENG-8", False, "run `crewlet automerge ENG-8`"),
        ("Use tabs. crewlet automerge", False, "alone on the last line"),
        ("crewlet automerge\nUse tabs", False, "alone on the last line"),
        ("crewlet automerge --off", False, "alone on the last line"),
        ("@bob crewlet automerge", False, "alone on the last line"),
        ("> crewlet automerge\nWhat is that?", False, ""),
        ("I like automerge", False, ""),
    ],
)
def test_automerge_is_set_or_has_a_reason_why_not(said, sets, why_not):
    assert read_comment(said, key="ENG-7").automerge == sets
    found = why_no_automerge(said, key="ENG-7")
    assert why_not in found
    assert bool(found) == bool(why_not)
