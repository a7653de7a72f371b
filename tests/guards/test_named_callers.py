"""Who has asked decides what a new token may be, and is what an erasure records."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from actors.admin import Caller, Refused
from crewlet.node.verbs import dispatcher, task, token
from tests.guards.virtual import virtual


@pytest.mark.parametrize(
    ("caller", "is_refused"),
    [
        (Caller(-1, "web", person="ada", role="admin", epoch=2), False),
        (Caller(-1, "web", person="ada", role="admin", epoch=1), True),
        (Caller(-1, "web", person="bob", role="admin", epoch=1), False),
        (Caller(1000, "ada", person="ada", epoch=1), False),
    ],
    ids=["logged in", "logged out meanwhile", "another admin", "on the socket"],
)
@virtual
async def test_a_person_who_was_logged_out_makes_no_token(caller, is_refused, monkeypatch):
    ada = SimpleNamespace(role="admin", epoch=2)
    bindings = SimpleNamespace(person=AsyncMock(return_value=ada))
    node = SimpleNamespace(company=SimpleNamespace(iam=True), bindings=bindings)
    monkeypatch.setattr(token, "holder_of", lambda person: person)
    holder = token._new_token_holder(node, token.NewToken("laptop", person="ada"), caller)
    if is_refused:
        with pytest.raises(Refused):
            await holder
    else:
        assert await holder is ada


@pytest.mark.parametrize(("person", "by"), [("ada", "ada"), ("", "deploy")])
@virtual
async def test_an_erasure_is_by_the_person_or_else_the_user(person, by, monkeypatch):
    monkeypatch.setattr(task.erasing, "begin", begin := AsyncMock())
    monkeypatch.setattr(task.erasing, "follow", AsyncMock())
    node = MagicMock(tasks=AsyncMock())
    caller = Caller(1000, "deploy", person=person)
    await anext(task.erase(node, task.Erase(handle="dev", conversation="user:7"), caller))
    assert begin.call_args.args[-1] == by


@pytest.mark.parametrize("is_for_people", [True, False])
@pytest.mark.parametrize("is_from_turn", [True, False])
def test_only_a_turns_process_is_refused_and_only_a_verb_for_people(
    monkeypatch, is_for_people, is_from_turn
):
    monkeypatch.setattr(dispatcher, "record_act", record := Mock())
    verb = Mock(as_turn=None, title=None, refuses_turns=lambda *_: is_for_people)
    node = Mock(_operations={"approve": verb}, _is_from_turn=lambda _: is_from_turn)
    is_refused = is_for_people and is_from_turn
    with pytest.raises(Refused, match="is for people") if is_refused else nullcontext():
        dispatcher.VerbDispatcher._check_caller(node, "approve", None, Mock())
    assert record.called is is_refused
