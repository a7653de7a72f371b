"""The wiring of the learning benchmark. Its scripted model says nothing about a real one."""

import asyncio
import json
import re

import pytest

from benchmarks import learning_gain
from benchmarks.learning_gain import RULES, issues_of
from benchmarks.report import MISSING, Report
from tests.doubles import Failure, Vendor
from tests.features.knowledge.learning.school import text_of

pytestmark = pytest.mark.real

LABELS = {issue.title: issue.label for issue in issues_of(12)}


def follows_its_lessons(asked):
    text = text_of(asked)
    if not asked.tools:
        label = re.search(r"queue/\w+", text)[0]
        return json.dumps({"lesson": {"key": label, "text": f"Use {label}.", "quote": label}})
    label = LABELS[re.search("Subject: (.*)", text)[1]]
    return label if f"Use {label}." in text else "I do not know."


def measured(step):
    report = Report("learning")
    with Vendor(step).serving() as vendor:
        asyncio.run(learning_gain.measure(report, "scripted", f"{vendor.url}/v1", issues=12))
    return report.rows


def test_corrections_reach_the_seat_only_with_reflection():
    off, on = ([row.value for row in rows] for rows in halves(measured(follows_its_lessons)))
    assert off == [0, 0, 0, 0]
    assert on[:3] == [100, len(RULES), 0] and on[3] > 0


def halves(rows):
    return rows[: len(rows) // 2], rows[len(rows) // 2 :]


def test_a_refused_key_is_reported_at_once():
    assert [row.metric[: len(MISSING)] for row in measured(Failure(401, "no"))] == [MISSING] * 2
