"""In a fleet with earlier releases, no node finds more consent in a row than was given."""

import json

from msgspec.structs import replace

from crewlet.features.checks.machine.snapshot import with_head, with_pull
from crewlet.features.checks.machine.stored import decode, encode
from crewlet.features.checks.machine.transitions import with_check
from crewlet.features.checks.machine.yes import Pass
from tests.checks.exploration import SOURCE
from tests.guards.merging.rows import (
    BY_REVIEW,
    CHAT,
    DECLINED,
    DONE,
    FAILED,
    HELD,
    MERGED,
    PASS,
    PASSED,
    PULL,
    PUSHED,
    SECOND,
    SUBMITTED,
    UNCLAIMED,
    WAITING,
    WITH_WORDS,
    YES,
    at,
    expect,
)


def rewritten(row, **flags):
    """As a node of 0.4.0 stores it in second 100."""
    fields = json.loads(encode(replace(row, changed_at=at(100))))
    known = fields.keys() - {"claim", "yes", "refused_at", "passed"}
    return decode(json.dumps({key: fields[key] for key in known} | flags).encode())


def test_a_restart_changes_no_row():
    for row in (PUSHED, HELD, DECLINED, FAILED, MERGED, replace(SUBMITTED, yes=WITH_WORDS)):
        assert decode(encode(row)) == row


def test_a_yes_keeps_its_limits():
    yes = replace(YES, despite="blocked", waives="slow")
    row = replace(SUBMITTED, yes=yes, claim="", items=(replace(DONE, read=5), SECOND))
    expect(rewritten(with_head(row, waiver="slow")), yes=yes)
    expect(rewritten(with_head(row, waiver="red")), yes=None)
    expect(rewritten(replace(SUBMITTED, yes=BY_REVIEW)), yes=None, claim="a")


def test_no_claim_appears():
    expect(rewritten(HELD), claim="")
    expect(rewritten(UNCLAIMED, must_claim=False), claim="")
    expect(rewritten(replace(MERGED, source=CHAT), must_claim=False), claim="")


def test_no_refusal_is_forgotten_or_invented():
    refused = replace(DECLINED, pull=PULL)
    for row in (refused, with_pull(SUBMITTED, used_reviews=(7,)), replace(PUSHED, send_backs=1)):
        expect(rewritten(row), refused_at=at(100))
    for row in (SUBMITTED, replace(refused, yes=YES)):
        expect(rewritten(row), refused_at=None)


def test_no_comment_counts_for_an_offer_that_may_have_come_later():
    expect(rewritten(PASSED), passed=Pass(at=at(100), turn="t"))
    for began, turn in [(10, "t"), (11, "")]:
        row = replace(WAITING, source=replace(SOURCE, began=at(began)))
        row = rewritten(with_check(row, replace(PASS, at=at(10))))
        expect(row, passed=Pass(at=at(10), turn=turn, shown_at=at(100)))
