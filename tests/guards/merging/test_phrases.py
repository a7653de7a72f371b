"""Quotations and ids around a short answer, and the words that reach the agent."""

from crewlet.features.approvals.grammar import (
    Answer,
    Reading,
    is_like_an_answer,
    read_answer,
    read_comment,
    read_decision,
)
from tests.guards.merging.rows import REQUEST

OWN = "It has passed. Comment `approve` to merge."
OTHER = "approval-aaaaaaaaaa"


def test_an_answer_below_a_quotation_counts_only_if_the_node_has_written_that():
    for quoted, said, meaning in [
        ("It has passed.", "approve", "go-ahead"),
        (f"{OWN} Unsubscribe here.", "yes", "yes"),
        ("It has passed?", "approve", "words"),
        ("\U0001f44e", "approve", "words"),
        (f"Docs too? Reply `yes {REQUEST}`", "yes", "words"),
        (f"Docs too? Reply `yes {REQUEST}`", f"ok yes {REQUEST}", "yes"),
        (f"Reply `yes {REQUEST}` or `yes {OTHER}`", "approve", "words"),
        (f"It waits as {REQUEST}", "merge it", "go-ahead"),
    ]:
        assert read_comment(f"> {quoted}\n\n{said}", (), ["", OWN]).meaning == meaning, quoted


def test_an_answer_keeps_its_request_and_its_words():
    assert read_comment(f"@bob approve {REQUEST}") == Reading("go-ahead", "", REQUEST)
    assert read_comment("Yes, thanks") == Reading("yes")
    assert read_comment(f"no {REQUEST}, add VAT") == Reading("no", "add VAT", REQUEST)
    assert read_comment("@bob no, add VAT") == Reading("words", "@bob no, add VAT")
    assert read_comment(f"{REQUEST} Add VAT") == Reading("words", "Add VAT", REQUEST)
    assert read_comment("@bob yes", for_tool=True) == Reading("yes")
    assert read_decision("merge it") == read_decision("@bob yes") == Answer("yes")


def test_one_word_answers_no_two_quoted_requests():
    for word in ("yes", "no"):
        said = f"> {REQUEST} and {OTHER}\n\n{word}"
        assert read_answer(said) == Answer("text", said)
        assert read_answer(f"> {REQUEST}\n\n{word}") == Answer(word, "", REQUEST)


def test_a_person_who_may_think_that_they_have_answered_is_noticed():
    answers = ["Sure", f"Fine by me: {REQUEST}"]
    assert list(filter(is_like_an_answer, [*answers, "Why", "> yes\n\nWhy"])) == answers
