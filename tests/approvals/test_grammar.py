"""What a comment means by itself."""

import pytest

from crewlet.company import parse_company
from crewlet.features.approvals.grammar import read_comment, read_decision
from crewlet.features.approvals.names import own_names
from crewlet.sources.mentions import has_question

pytestmark = [pytest.mark.quick, pytest.mark.certifies(1500)]

ID = "approval-0123456789"
OWN = "Comment `approve` to merge."
MEANINGS = {
    "go-ahead": (
        "approve|Ship it!|LGTM, merge it|Yes, please merge.|@dev merge it|Approved, thanks|"
        "`approve`|**LGTM**, _merge it_|please merge it @Crewlet|yes please merge it|"
        f"> {OWN}\n\napprove|Ship it \U0001f680\n\nSent from my iPhone|merge it {ID}"
    ),
    "yes": f"Yes.|yes, thanks|@dev yes please|OK yes|@bob yes {ID}|> Reply `yes {ID}`\n\nyes",
    "no": f"no|No, wrong price|No, merge it|no {ID}, ask @bob...",
    "courtesy": (
        "Great, thanks!|Perfect \U0001f44d|Thanks @dev|okay|+1 \U0001f389|Fine, LGTM|:+1:|"
        "\U0001f44d\U0001f3fd|Nice work.\r\nThank you"
    ),
    "words": (
        "merge|merge main|merge it tomorrow|will merge tomorrow|don't merge it|merge it?|"
        "please approve|not approved|@bob approve|@bob yes|no thanks|LGTM?|~~LGTM~~|"
        "LGTM once rebased|Thanks, but wait|go ahead|okay \U0001f440|Yes...|!!!|\U0001f44e|-1|"
        "> Postpone?\n\nyes||@dev|yes, please approve|please merge dev|merge it @bob|<@U2> yes|"
        "ok\u2026|> approve|```\napprove\n```|> Join the two files\n\nmerge it|+10|disapprove|"
        "approve\n\n> but not today|- [ ] approve|On a.txt, line 1:\napprove|@dev/team approve|"
        "> merge?\n\nyes|@bob no|\u5148\u522b approve"
    ),
}


@pytest.mark.parametrize("meaning", MEANINGS)
def test_the_whole_comment_decides(meaning):
    comments = MEANINGS[meaning].split("|")
    read = {one: read_comment(one, ("dev", "crewlet"), (OWN,)).meaning for one in comments}
    assert read == dict.fromkeys(comments, meaning)


def test_merge_and_ship_approve_no_tool_call_and_its_plain_answers_stay():
    yeses = ["approve", "Approved, thanks", "yes please", "@bob yes", "Yes...", "> Go?\n\nyes"]
    others = ["merge it", "yes, ship it", "LGTM", "@bob yes please"]
    answers = [read_decision(one, for_tool=True).answer for one in yeses + others]
    assert answers == ["yes"] * len(yeses) + ["text"] * len(others)


def test_a_question_mark_counts_outside_code_and_links():
    asking = ["Hold it?", "Seen https://a.test/b?", "\u597d\u5417\uff1f", "> Hold it?\n\nHm"]
    others = ["`a ? b`", "```\nwhy?\n```", "https://a.test/?q=1", "[why?](https://a.test)"]
    assert list(filter(has_question, asking + others)) == asking


def test_a_login_that_a_person_shares_is_not_the_nodes_name():
    roles = "[{name: Ada, kind: human, contact: {github_login: Lovelace}}, {name: Dev}]"
    company = parse_company(f"{{name: A, roles: {roles}}}")
    assert own_names(company, "dev", "lovelace", "Fixer") == {"crewlet", "dev", "fixer"}


def test_a_short_reply_to_a_quoted_question_is_words_also_above_the_nodes_sentence():
    quote = f"> It breaks the app. Shall I fix that?\n>\n> {OWN}\n\n"
    read = [read_comment(quote + one, (), (OWN,)) for one in ("yes please", "ok", "approve")]
    assert [one.meaning for one in read] == ["words", "words", "go-ahead"]


def test_an_id_in_a_quoted_question_does_not_make_the_reply_a_yes():
    quote = "> Shall I fix that first? If not, answer approval-0123456789.\n\n"
    read = [read_comment(quote + one) for one in ("yes", "yes please", "yes approval-0123456789")]
    assert [one.meaning for one in read] == ["words", "words", "yes"]


@pytest.mark.parametrize("quote", ["To merge it: crewlet approve", "I can fix that. Else answer"])
def test_below_a_quoted_id_that_is_no_request_only_a_go_ahead_counts(quote):
    read = [read_comment(f"> {quote} {ID}\n\n{one}") for one in ("yes", "no", "ok", "approve")]
    assert [one.meaning for one in read] == ["words", "words", "words", "go-ahead"]


@pytest.mark.parametrize(
    "said",
    [
        f"> Do you approve dropping the table?\n> To merge it: crewlet approve {ID}\n\napproved",
        f"> I can fix that. There is no {ID} yet.\n\nyes",
    ],
)
def test_an_answer_to_the_quoted_agent_is_words_although_the_quotation_has_the_id(said):
    assert read_comment(said).meaning == "words"


@pytest.mark.parametrize("line", ["", f"To merge it: crewlet approve {ID}"])
@pytest.mark.parametrize(
    ("said", "meaning"),
    [
        ("approved", "words"),
        ("Yes, approved. Thanks!", "words"),
        ("@merge-bot approved", "words"),
        ("approve", "go-ahead"),
        ("Approved, merge it", "go-ahead"),
        ("Ship it!", "go-ahead"),
        (f"Approved, thanks {ID}", "go-ahead"),
    ],
)
def test_below_a_quoted_question_only_an_order_or_the_id_counts(line, said, meaning):
    quote = f"> {line}\n> Do you approve dropping the table?\n> {OWN}"
    assert read_comment(f"{quote}\n\n{said}", ["merge-bot"], [OWN]).meaning == meaning


def test_each_go_ahead_counts_below_a_quoted_request_with_a_question():
    quote = f"> Done. Anything else?\n> Reply `yes {ID}`"
    assert read_comment(f"{quote}\n\nApproved, thanks").meaning == "go-ahead"
