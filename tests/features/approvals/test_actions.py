"""The node's own requests are shown in words, and a tool's call as it is."""

from datetime import UTC, datetime

from crewlet.features.supervision.report.results import Need
from crewlet.features.supervision.report.text import need_line
from crewlet.turns.runs.actions import RAISE_BUDGET, action_of

MORE = '{"from_usd": 0.03, "item": "ENG-7", "to_usd": 12345.67}'


def test_the_report_says_in_words_that_a_budget_is_to_be_raised():
    about = {"id": "a", "handle": "dev", "conversation": "", "since": datetime.now(UTC)}
    row = Need(kind="approval", text=MORE, tool=RAISE_BUDGET, arguments=MORE, command="", **about)
    assert need_line(row).text == "raise the budget of ENG-7 from 0.03 to 12345.67 USD"


def test_no_other_call_passes_for_it():
    assert action_of("item_raise_budget", MORE) == action_of(RAISE_BUDGET, "{}") == ""
