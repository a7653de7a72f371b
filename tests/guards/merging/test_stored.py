"""No stored row opens with more consent than was given."""

import json
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from crewlet.broker.memory import MemoryBroker
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import Landing, Pass
from crewlet.features.landing.checks.machine.snapshot_rules import with_head
from crewlet.features.landing.checks.machine.transitions import (
    with_check,
    with_lasting_request,
    without_voided_approval,
)
from crewlet.features.landing.checks.storage.acts import IN_CONVERSATIONS, ActLog, conversation_key
from crewlet.features.landing.checks.upgrade import step as conversion
from crewlet.features.landing.checks.upgrade.fields import upgraded
from tests.features.landing.checks.exploration import having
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
    PUSHED,
    SECOND,
    SUBMITTED,
    UNCLAIMED,
    WAITING,
    YES,
    at,
    expect,
    remark,
)
from tests.guards.virtual import virtual

REQUEST = with_lasting_request(PASSED, PASS).request
AFTER_REQUEST = replace(
    SUBMITTED,
    items=(replace(DONE, read_position=5), SECOND),
    request=REQUEST,
    requests=1,
    answered_request=REQUEST,
)


encode = msgspec.json.encode


def with_flags(landing, pull=None, **flags):
    """As 0.4.0 has stored it in second 100."""
    fields = json.loads(encode(replace(landing, changed_at=at(100))))
    fields.get("pull", {}).update(pull or {})
    known = fields.keys() - {"claim", "yes", "acts", "passed"}
    return upgraded({key: fields[key] for key in known} | flags)


def test_a_restart_changes_no_row():
    in_chat = replace(
        PUSHED,
        chat="slack:a",
        ordered_at=at(1),
        quoted_objections=(remark(2),),
        act_shown_at={"a": at(3)},
        has_outsider=True,
    )
    for landing in (
        in_chat,
        HELD,
        DECLINED,
        FAILED,
        MERGED,
        replace(SUBMITTED, approval=BY_REVIEW),
    ):
        assert msgspec.json.decode(encode(landing), type=Landing) == landing


@pytest.mark.certifies(2557)
def test_a_review_that_rested_on_the_agents_claim_is_no_yes():
    fields = json.loads(encode(replace(SUBMITTED, approval=BY_REVIEW)))
    fields["yes"]["has_words"] = True
    assert upgraded(fields).approval is None


@pytest.mark.certifies(1317)
def test_a_yes_keeps_its_limits():
    landing = with_head(AFTER_REQUEST, waiver="slow")
    landing = with_flags(landing, {"outranked": "blocked"}, approved_by="ada")
    expect(
        landing,
        approval=replace(
            YES, shown_act_ids=None, position=5, overridden_hold="blocked", ci_waiver="slow"
        ),
    )
    expect(with_flags(SUBMITTED), approval=None, claimed_commit="a")


@pytest.mark.certifies(1317)
def test_no_claim_appears():
    expect(with_flags(HELD, must_claim=True, approved_by="ada"), claimed_commit="", approval=None)
    expect(with_flags(UNCLAIMED), claimed_commit="")
    expect(with_flags(replace(MERGED, last_turn=CHAT)), claimed_commit="")


def test_no_refusal_is_forgotten_or_invented():
    declined = {"head": {"commit": "a", "is_declined": True}}
    expect(with_flags(SUBMITTED, declined), refused_at=at(100))
    expect(with_flags(replace(PUSHED, send_backs=1)), refused_at=at(100))
    expect(with_flags(SUBMITTED), refused_at=None)


def test_no_comment_counts_for_an_offer_that_may_have_come_later():
    expect(with_flags(PASSED), passed=Pass(at=at(100)))
    landing = with_flags(with_check(WAITING, replace(PASS, at=at(10))))
    expect(landing, passed=Pass(at=at(10), shown_at=at(100)))


@pytest.mark.certifies(1317)
def test_words_that_may_have_followed_a_yes_end_it():
    """0.4.0 kept a yes after a `no` on the item, if the agent then claimed its work again."""
    landing = with_flags(
        replace(AFTER_REQUEST, last_turn=replace(CHAT, turn_key="2")), approved_by="ada"
    )
    expect(landing, approved_by="ada")
    for words in (remark(50, position=4), remark(50, position=4, thread=2)):
        expect(without_voided_approval(landing, having(words)), approved_by="")
    expect(with_flags(replace(landing, items=()), approved_by="ada"), approved_by="")


@virtual
async def test_a_repeated_conversion_keeps_each_message_of_a_chat_once():
    client = MemoryBroker().client("n1")
    await client.start()
    landing = replace(PASSED, chat="slack:a")
    key = conversation_key(landing.seat, landing.chat)
    order = Act(effect="courtesy", by="ada", at=at(5))
    await IN_CONVERSATIONS.change(
        client.store, key, lambda log: log.adding(order), ActLog(began=at(0))
    )
    said = [{"by": by, "at": at(5).isoformat()} for by in ("ada", "bob")]
    for _ in range(2):
        await conversion._move_messages(SimpleNamespace(store=client.store), landing, said)
    log = await IN_CONVERSATIONS.get(client.store, key)
    assert sorted(one.by for one in log.acts if one.is_objection) == ["ada", "bob"]
