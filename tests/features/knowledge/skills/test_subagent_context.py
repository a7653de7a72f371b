"""A sub-agent reports before its context is full, and is told what its results hide."""

import pytest

from crewlet.agents.calls.masks import MASK_NOTICE
from crewlet.turns.contract.tool import ToolResult
from tests.features.knowledge.learning.school import attend, calls, text_of

from .test_subagents import DELEGATING, playing, statuses

STATED = DELEGATING.replace("openai: main,", "openai: main, context_tokens: 16000,")


@pytest.mark.parametrize(
    ("company", "at_once"),
    [(STATED, 1), (STATED, 4), (DELEGATING, 1), (DELEGATING, 4)],
    ids=["one by one", "in one round", "unknown size", "unknown size, one round"],
)
@pytest.mark.certifies(2226)
def test_a_helper_that_reads_long_results_still_reports(company, at_once):
    def helper(asked):
        if not asked.may_call:
            return f"I have read {text_of(asked).count('Page:')} pages."
        return calls(*[("fetch", {"n": n, "result": "Page: " + "word " * 900}) for n in range(2)])

    def in_one_round(asked):
        return calls(*helper(asked).calls * at_once) if asked.may_call else helper(asked)

    async def test(school):
        school.main.context_tokens, school.main.expected = 16_000, "context"
        await school.send("go", *playing(in_one_round, "read"))
        assert [status for status, _ in await statuses(school)] == ["done"]
        assert company is DELEGATING or not school.main.refused
        assert int(school.main.seen[-1].messages[-1]["text"].split()[-2]) >= 4

    attend(test, company)


@pytest.mark.certifies(2312)
def test_a_helper_is_told_of_a_hidden_secret(monkeypatch):
    link = "***/browse/OPS-7"
    masked = ToolResult(link, masked=frozenset({link}))
    monkeypatch.setattr(
        "tests.features.knowledge.learning.school.ToolResult", lambda *_, **__: masked
    )

    def helper(asked):
        return "Read." if asked.messages[-1]["role"] == "tool" else calls(("fetch", {}))

    async def test(school):
        await school.send("go", *playing(helper, "read"))
        assert school.main.seen[-2].messages[-1]["text"] == f"{link}\n{MASK_NOTICE}"

    attend(test, DELEGATING)


@pytest.mark.certifies(2226)
def test_results_that_fit_the_context_are_not_cut(monkeypatch):
    page = ToolResult("word " * 1500 + "THE END")
    monkeypatch.setattr(
        "tests.features.knowledge.learning.school.ToolResult", lambda *_, **__: page
    )

    def helper(asked):
        return calls(*[("fetch", {"n": n}) for n in range(3)]) if asked.may_call else "Read."

    async def test(school):
        school.main.context_tokens = 8000
        await school.send("go", *playing(helper, "read"))
        assert text_of(school.main.seen[-2]).count("THE END") == 3

    attend(test, STATED.replace("16000", "8000"))
