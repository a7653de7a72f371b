"""Tables for people leave out what is as usual, and show it once it matters."""

from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.transcript import without_bookkeeping
from crewlet.cli.records.budget import BUDGETS


def test_a_budget_shows_a_lapsed_amount_only_if_there_is_one(capfd):
    (listing,) = BUDGETS
    for lapsed in (0, 0.000001):
        row = {"unit": "USD", "limit": 5, "spent": 1, "reserved": 0, "left": 4, "lapsed": lapsed}
        Output().rows([encode(listing.shown(row))], listing.columns)
        assert ("LAPSED" in capfd.readouterr().out) == bool(lapsed)


def test_a_log_keeps_unknown_outcomes_a_handlers_writes_and_a_persons_notes():
    log = [
        ("note", 'branch: {"start":1}'),
        ("call", "send {}"),
        ("begun", "send {}"),
        ("succeeded", "row 2: Sent."),
        ("begun", "send {}"),
        ("unknown", "row 4: interrupted"),
        ("begun", "refund {}"),
        ("succeeded", "row 6: Done."),
        ("note", "ada: leave the schema"),
    ]
    lines = [{"position": at, "kind": kind, "text": text} for at, (kind, text) in enumerate(log)]
    assert [line["position"] for line in without_bookkeeping(lines)] == [1, 4, 5, 6, 7, 8]
