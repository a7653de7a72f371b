"""The `budget` key, and calendar windows."""

from datetime import datetime

import pytest

from crewlet.company import parse_company
from crewlet.company.load import check_text
from crewlet.company.sections.budget import Limit
from crewlet.features.spending.budgets.windows import windows_at
from crewlet.node.revisions.difference import difference


def company(day: str) -> str:
    return f"name: A\nbudget:\n  day: {day}\nroles: [{{name: Dev}}]\n"


@pytest.mark.parametrize(
    ("text", "limits"),
    [
        ("30 USD", [("USD", 30_000_000)]),
        ("0.07 usd", [("USD", 70_000)]),
        ("1.5M tokens", [("tokens", 1_500_000)]),
        ("2 USD and 500k tokens", [("USD", 2_000_000), ("tokens", 500_000)]),
    ],
)
def test_a_limit_is_read(text, limits) -> None:
    (budget,) = parse_company(company(text)).budgets
    assert budget.limits == tuple(Limit("day", *limit) for limit in limits)


@pytest.mark.parametrize(
    "text",
    ["30", "30 EUR", "-1 USD", "0 USD", "1,000 tokens", "1.000 tokens", "1 USD and 2 USD", "nan"],
)
def test_an_unclear_limit_is_refused(text) -> None:
    (problem,) = check_text(company(text))
    assert "budget.day" in str(problem)


def test_a_human_has_no_budget() -> None:
    (problem,) = check_text("name: A\nroles: [{name: Ada, kind: human, budget: {day: 1 USD}}]")
    assert "a human has no budget" in str(problem)


def test_apply_names_a_changed_budget() -> None:
    old, new = parse_company(company("1 USD")), parse_company(company("2 USD"))
    assert difference(old, new).settings == ("~ budget of company",)


@pytest.mark.parametrize(
    ("at", "zone", "period", "label", "ends"),
    [
        ("2026-03-28T23:30Z", "Europe/Berlin", "day", "2026-03-29", "2026-03-29T22:00Z"),  # 23 h
        ("2026-09-05T12:00Z", "America/Santiago", "day", "2026-09-05", "2026-09-06T04:00Z"),
        ("2027-01-01T12:00Z", "UTC", "week", "2026-W53", "2027-01-04T00:00Z"),
        ("2026-12-31T19:00Z", "Asia/Kolkata", "month", "2027-01", "2027-01-31T18:30Z"),
    ],
)
def test_windows_follow_the_local_calendar(at, zone, period, label, ends) -> None:
    window = windows_at(datetime.fromisoformat(at), zone)[period]
    assert (window.label, window.ends) == (label, datetime.fromisoformat(ends))
