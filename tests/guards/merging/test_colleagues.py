"""Which questions to colleagues belong to a branch, and which replies its agent has missed."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from crewlet.agents.conversation.memory.log_state import LogState
from crewlet.agents.conversation.origins import Origin
from crewlet.events.ids import work_key
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.landing.checks.lineage import ancestors
from crewlet.features.landing.checks.lineage import questions as lineage_questions
from crewlet.features.landing.checks.machine.landing import LastTurn
from crewlet.features.landing.checks.people import colleagues
from crewlet.features.landing.checks.storage import acts
from crewlet.turns.context import log_of_event
from crewlet.turns.inquiries.rules import reply_id, request_id
from tests.guards.merging.rows import at
from tests.guards.virtual import virtual


def question(id, asker="dev", task=None, backend=None):
    item = backend and SimpleNamespace(backend=backend)
    turn = {"asked_in": "", "turn_id": "t", "work_key": "k", "work_item": item}
    return SimpleNamespace(id=id, asker=asker, task=task, **turn)


def answering(id):
    return log_of_event(request_id(id))


def host_with(monkeypatch, *questions):
    async def saved_origin(store, seat, id):
        return next((Origin(one.task) for one in questions if one.id == id and one.task), None)

    stored = [SimpleNamespace(channel=one) for one in questions]
    monkeypatch.setattr(ChannelStore, "all", AsyncMock(return_value=stored))
    for module in (colleagues, lineage_questions):
        monkeypatch.setattr(module, "saved_origin", saved_origin)
    return SimpleNamespace(store=None, ledger=AsyncMock())


@pytest.mark.parametrize(
    ("facts", "is_missed"),
    [
        ({}, True),
        ({"at": 10}, False),
        ({"at": 9}, False),
        ({"answer": "Noted."}, False),
        ({"in_ledger": False}, False),
        ({"current": [reply_id("c")]}, False),
        ({"asker": "ops"}, False),
    ],
)
@virtual
async def test_a_reply_is_missed_if_a_later_turn_has_given_it_up(monkeypatch, facts, is_missed):
    asked = question("c", facts.get("asker", "dev"))
    host = host_with(monkeypatch, question("other"), asked)
    host.ledger.has.return_value = facts.get("in_ledger", True)
    turn = {"at": at(facts.get("at", 11)), "answer": facts.get("answer")}
    log = LogState()
    log.earlier = (SimpleNamespace(**turn, event_ids=[reply_id("c")]),)
    log.event_ids = facts.get("current", [])
    landing = SimpleNamespace(seat="dev", last_turn=LastTurn(began=at(10)))
    assert await colleagues.missed_reply(host, landing, log) is (asked if is_missed else None)


@pytest.mark.parametrize(
    ("first", "is_for_item"),
    [
        ({"backend": "tracker"}, True),
        ({"backend": "jira"}, False),
        ({}, False),
        ({"task": answering("b")}, False),
    ],
)
@virtual
async def test_a_question_leads_back_to_its_item(monkeypatch, first, is_for_item):
    host = host_with(monkeypatch, question("a", **first), question("b", "ops", answering("a")))
    assert bool(await colleagues.item_behind(host, answering("b"))) is is_for_item


@virtual
async def test_a_task_has_the_checkouts_of_its_own_replies(monkeypatch):
    host = host_with(monkeypatch, question("a", task="event:1"), question("b", task="event:2"))
    found = await colleagues.checkouts_of_task(host, "dev", "event:1")
    assert found == {"event:1", log_of_event(reply_id("a"))}


@virtual
async def test_a_question_of_a_handler_without_a_log_leads_back_to_its_item(monkeypatch):
    second = question("b", "ops")
    second.work_key = work_key([request_id("a")])
    host = host_with(monkeypatch, question("a", backend="tracker"), second)
    assert await colleagues.item_behind(host, answering("b"))


@pytest.mark.parametrize(
    ("stored", "derived", "was_asked", "reached", "has_gap"),
    [
        ("slack:stored", "slack:derived", True, ["slack:stored"], False),
        (None, "slack:derived", True, ["slack:derived"], False),
        (None, None, True, [], True),
        (None, "slack:derived", False, [], False),
    ],
)
@virtual
async def test_a_lineage_reaches_where_a_question_was_asked_or_has_a_gap(
    monkeypatch, stored, derived, was_asked, reached, has_gap
):
    def origin(conversation, **more):
        return conversation and acts.Origin(seat="dev", conversation=conversation, at=at(0), **more)

    monkeypatch.setattr(
        ancestors.derived_origins, "asker_of", AsyncMock(return_value=origin(derived))
    )
    found = ancestors.Ancestors(
        SimpleNamespace(host=None, row=AsyncMock(return_value=origin(stored)))
    )
    await found.walk([origin(answering("a"), was_asked=was_asked)])
    assert [one.conversation for one in found.conversations.values()] == [answering("a"), *reached]
    assert bool(found.gaps) is has_gap
