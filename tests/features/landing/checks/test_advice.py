"""The hint and the status comment name a step that works."""

from datetime import timedelta

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine import hint
from crewlet.features.landing.checks.machine.advice import Audience
from crewlet.features.landing.checks.machine.consent import Lineage, consent_of
from crewlet.features.landing.checks.machine.landing import HandledComment, Pass
from crewlet.features.landing.checks.machine.pull import ChangeRequest, Objections, ReviewRequest
from crewlet.features.landing.checks.machine.snapshot_rules import with_pull
from crewlet.features.landing.forge.status_text import of_open
from tests.features.landing.checks.exploration import ANCESTOR
from tests.features.landing.checks.hint_texts import BY_COMMENT
from tests.features.landing.checks.test_thread import (
    ASKING,
    ID,
    IN_CI,
    REQUEST,
    approved,
    at,
    hints,
    last_effect,
    thread,
)

pytestmark = pytest.mark.quick

BOB = ChangeRequest("bob")
ASK_BOB = "`bob` to approve in a review without a text"


def told(row, lines, approvers=("ada",), **audience):
    return hints(row, thread(lines), approvers, **audience)


def vetoed(row, *vetoes):
    return with_pull(row, change_requests=vetoes, needs_review="it has a request for changes")


@pytest.mark.parametrize(
    ("row", "lines", "step"),
    [
        (vetoed(IN_CI, BOB), "bob: Fix it | ada: Why", f"ask {ASK_BOB}, to merge."),
        (vetoed(IN_CI, BOB), "bob: Fix it", hint.BY_REVIEW),
        (vetoed(IN_CI, BOB), "ada: Thanks", f"Ask {ASK_BOB} to merge."),
        (vetoed(approved(15), BOB), "bob: Fix it | ada: Thanks", f"Ask {ASK_BOB} to merge."),
        (
            vetoed(IN_CI, BOB, ChangeRequest("eve")),
            "bob: Fix it",
            "`bob` and `eve` to approve in a review",
        ),
        (
            vetoed(IN_CI, ChangeRequest("bob", may_approve_merge=False)),
            "ada: Thanks",
            "`crewlet approve`, and also ask",
        ),
        (
            vetoed(IN_CI, ChangeRequest("bob", is_disabled=True)),
            "ada: Thanks",
            "review, then comment `cre",
        ),
    ],
)
@pytest.mark.certifies(2253)
def test_the_step_includes_each_request_for_changes(row, lines, step):
    (found,) = told(row, lines)
    assert step in found.next_step
    assert not (row.pull.change_requests[0].is_disabled and "bob" in found.text)


@pytest.mark.certifies(2253)
def test_an_approval_of_an_earlier_commit_delays_no_hint():
    assert told(IN_CI, "bob: (approves)") == []
    assert told(IN_CI, "bob: (approves the commit before)")[0].next_step == hint.BY_REVIEW


@pytest.mark.certifies(1505)
def test_each_place_is_told_also_of_words_from_before_the_pass():
    row = replace(IN_CI, passed=Pass(at=at(50), shown_at=at(50)))
    first, second = thread("bob: Use 90 | ada: And 80")
    assert [one.post.thread for one in hints(row, [first, replace(second, thread=1)])] == [2, 1]


@pytest.mark.certifies(2251)
def test_the_pull_request_names_an_objector_who_wrote_elsewhere_by_their_login():
    (post,) = thread("ada: Wait")
    on_pull, on_item = hints(IN_CI, [replace(post, thread=0)], logins={"ada": "octo-ada"})
    assert (on_pull.post.thread, on_item.post.thread) == (2, 0)
    assert "`octo-ada` may have asked to wait" in on_pull.text
    assert on_pull.next_step == "Ask `octo-ada` to comment `crewlet approve` to merge."


@pytest.mark.certifies(2251)
@pytest.mark.parametrize(
    ("objector", "said"),
    [
        ("bob", "so no review merges it without that of `bob`."),
        ("carol", "and a review alone does not end that."),
    ],
)
def test_the_hint_says_whether_the_objectors_own_review_merges(objector, said):
    row = replace(IN_CI, items=(replace(IN_CI.items[0], read_position=9),))
    (found,) = told(row, f"{objector}: Wait | eve: (approves the commit before)")
    assert said in found.text


@pytest.mark.certifies(2253)
def test_with_several_requests_the_step_names_one_and_then_works():
    other = replace(REQUEST, run_id="approval-aaaaaaaaaa")
    (found,) = told(ASKING, "ada: go ahead", has_other_requests=True)
    assert found.next_step == f"Comment `crewlet approve {ID}` to merge."
    assert last_effect(ASKING, f"ada: crewlet approve {ID}", REQUEST, other) == "yes"
    (found,) = told(IN_CI, "bob: Wait | ada: go ahead", has_other_requests=True)
    assert found.next_step == "Run `crewlet approve ENG-1` to merge."


HELD = with_pull(ASKING, objections=Objections(by=("ada",), reviewers=("ada",)))


@pytest.mark.parametrize(
    ("row", "audience", "text"),
    [
        (
            HELD,
            {},
            "`ada` may have asked to wait. An approver's comment `crewlet approve` merges it.",
        ),
        (
            HELD,
            {"has_other_requests": True},
            f"An approver's comment `crewlet approve {ID}` merges it.",
        ),
        (HELD, {"approvers": ()}, f"An approver's command `crewlet approve {ID}` merges it."),
        (
            with_pull(HELD, review_request=ReviewRequest("a", 0, ("a1",), ("a1",))),
            {"logins": {"ada": "a1"}},
            "**Waiting for a review** by `a1`. `a1` may have asked to wait.",
        ),
        (vetoed(ASKING, BOB), {}, "**Waiting for a review** by `bob`."),
        (
            vetoed(HELD, BOB),
            {},
            "by `bob` and for an approver's comment `crewlet approve`. `ada` may",
        ),
        (
            vetoed(ASKING, ChangeRequest("bob", is_disabled=True)),
            {},
            "to dismiss a request for changes and",
        ),
    ],
)
@pytest.mark.certifies(2251, 2253)
def test_the_status_comment_has_the_same_step(row, audience, text):
    assert text in of_open("review", row, Audience(**{"approvers": ["ada"], **audience}))


@pytest.mark.certifies(2558)
def test_a_reply_on_the_forge_has_one_name_for_each_person():
    (found,) = told(approved(5), "two: Wait", logins={"two": "triage"})
    assert found.text.count("`triage`") == 2 and "two" not in found.text


@pytest.mark.certifies(2558)
@pytest.mark.parametrize(("days", "why"), [(35, "was 35 days old"), (0, "their own new comment")])
def test_a_yes_that_did_not_count_is_told_why_and_anew(days, why):
    why_not, yes = thread("ada: Why | ada: crewlet approve")
    late = replace(yes, read_at=at(20) + timedelta(days=days))
    row = replace(IN_CI, handled_comments=(HandledComment(late.position, "words", "e"),))
    (found,) = hints(row, [why_not, late])
    assert why in found.text and found.next_step == BY_COMMENT
    assert found.since > told(IN_CI, "ada: Why")[0].since


@pytest.mark.certifies(4701)
@pytest.mark.parametrize("is_quoted", [False, True])
def test_unquoted_words_in_the_branchs_chat_need_the_command(is_quoted):
    bobs, adas = (replace(one, thread=0, is_own=True) for one in thread("bob: Wait | ada: Why"))
    bobs = replace(bobs, ancestor="conversation dev plans", field="", position=0)
    lineage = Lineage(
        acts=(bobs, replace(adas, ancestor=ANCESTOR)), roots=(bobs.ancestor, ANCESTOR)
    )
    situation = hint.Situation(
        consent=consent_of(lineage), merge="ask", now=at(99), ancestor=ANCESTOR
    )
    row = replace(ASKING, pull=None, act_shown_at={bobs.id: at(30)} if is_quoted else {})
    (found,) = hint.hints(row, situation, Audience(["ada"]))
    step = "Comment `crewlet approve`" if is_quoted else f"Run `crewlet approve {ID}`"
    assert found.next_step == f"{step} to merge."
