"""Pure decisions: which company a node starts with, and when it retries a revision."""

from datetime import UTC, datetime

import pytest

from crewlet.company import Company, parse_company
from crewlet.errors import NodeRefused
from crewlet.node.revisions.node_status import TRIES, RevisionStatus
from crewlet.node.revisions.revision import Revision, decoded, encoded, revision_of
from crewlet.node.revisions.start import at_start

NOW = datetime(2026, 3, 1, tzinfo=UTC)


def company(goal: str = "one", name: str = "T") -> Company:
    return parse_company(f"name: {name}\nroles:\n  - {{name: Dev, goal: {goal}}}\n")


def revision(number: int = 3, goal: str = "one", name: str = "T") -> Revision:
    made = revision_of(company(goal, name), after=None, by="ann", at=NOW)
    return Revision(**{**{n: getattr(made, n) for n in made.__struct_fields__}, "number": number})


def test_a_revision_round_trips_and_an_invalid_one_is_refused():
    assert decoded(encoded(revision())) == revision()
    assert revision_of(company("two"), after=revision(), by="ann", at=NOW).number == 4
    for bad in (b"", b"{}", b"[" * 10_000, b'{"number": "x"}'):
        with pytest.raises(ValueError):
            decoded(bad)


def test_an_upgrade_keeps_the_revision_that_the_release_ran():
    stored = decoded(encoded(revision()).replace(b',"yields_to_file":true', b""))
    past = [revision(2, "older").digest]
    assert at_start(company("older"), stored, past, alone=True, forced=False) == "active"
    assert at_start(company("edited"), stored, past, alone=True, forced=False) == "apply"


def test_a_revision_stores_references_and_not_secrets():
    text = "name: T\nintegrations: {github: {secret: '${S}'}}\nroles:\n  - name: Dev\n"
    made = parse_company(text, env={"S": "do not tell"})
    stored = encoded(revision_of(made, after=None, by="ann", at=NOW))
    assert b"${S}" in stored and b"do not tell" not in stored


@pytest.mark.parametrize("alone", [True, False])
@pytest.mark.parametrize("forced", [True, False])
def test_the_first_file_becomes_the_first_revision(alone: bool, forced: bool):
    assert at_start(company(), None, (), alone=alone, forced=forced) == "apply"
    unwritten = Company(name="T")
    assert at_start(unwritten, None, (), alone=alone, forced=forced) == "file"
    assert at_start(unwritten, revision(), (), alone=alone, forced=forced) == "active"
    assert at_start(company(), revision(), (), alone=alone, forced=forced) == "file"


@pytest.mark.parametrize(
    ("known", "alone", "forced", "wanted"),
    [
        (True, True, False, "apply"),  # an edit that was undone
        (True, False, False, "active"),
        (False, False, False, "active"),  # a forgotten host must not change the fleet
        (False, True, False, "apply"),  # an edited file on a single node
        (True, True, True, "apply"),
        (False, False, True, "apply"),
    ],
)
def test_the_active_revision_wins_only_in_a_fleet(
    known: bool, alone: bool, forced: bool, wanted: str
):
    past = [revision(2, "older").digest] if known else []
    own = company("older")
    assert at_start(own, revision(), past, alone=alone, forced=forced) == wanted


@pytest.mark.parametrize("forced", [True, False])
def test_another_company_is_refused_with_advice(forced: bool):
    with pytest.raises(NodeRefused, match="--data DIR"):
        at_start(company(name="Other"), revision(), (), alone=True, forced=forced)


def test_a_revision_is_tried_three_times_and_then_it_is_stuck():
    at = RevisionStatus().taken(revision(1))
    assert at.state == "applied" and not at.tries_now(revision(1))
    states = []
    for _ in range(TRIES):
        assert at.tries_now(revision(2, "two"))
        at = at.refused(revision(2, "two"), "no such program")
        states.append(at.state)
    assert states == ["behind", "behind", "stuck"]
    assert (at.number, at.wanted, at.reason) == (1, 2, "no such program")
    assert not at.tries_now(revision(2, "two"))
    assert at.tries_now(revision(3, "three")), "a later revision is tried"
    assert at.afresh().tries_now(revision(2, "two")), "an operator asked for it again"
    assert at.refused(revision(3, "three"), "x").tries == 1
    assert at.taken(revision(3, "three")) == RevisionStatus().taken(revision(3, "three"))


def test_a_node_follows_a_recreated_store():
    at = RevisionStatus().taken(revision(7))
    assert at.tries_now(revision(1, "other"))
    assert at.tries_now(revision(7, "other")), "the same number is not the same text"
