"""Who is an insider, as "Tools for insiders" in docs/reference/conversation-log.md states it."""

from unittest.mock import Mock

import pytest

from crewlet.agents.trust.insiders import from_insiders
from crewlet.company import parse_company
from crewlet.events import types
from crewlet.turns.contract.turn import Turn, TurnEvent, state_of
from crewlet.turns.messages.outsiders import labelled, serves_outsider
from tests.inbound.inbound_bench import START

COMPANY = parse_company(
    """
name: Acme
models: {main: {openai: m, base_url: "http://scripted.invalid/v1"}}
handler: {agent: {models: [main]}}
roles:
  - {name: Ada, kind: human, contact: {github_login: ada}}
  - {name: Un, kind: human, contact: {github_login: unknown}}
  - {name: Dev, contact: {github_login: dev}, workspace: {repo: /app}}
  - {name: Reads, contact: {github_login: reads}, workspace: {repo: /app, tools: insiders}}
  - {name: Open, contact: {github_login: open}, workspace: {repo: /app, tools: all}}
  - {name: Bare, contact: {github_login: bare}}
  - name: Own
    contact: {github_login: own}
    handler: {python: "own:turn"}
    workspace: {repo: /app}
""",
    env={},
)
FOLLOW_UPS = [types.A2A_MESSAGE, types.RUN_COMPLETED, types.RUN_FAILED]
ORDERS = [types.TASK_ASSIGNED, types.A2A_REQUEST]


def event(type, **metadata):
    return TurnEvent(id="e", type=type, timestamp=START, sender="ada", metadata=metadata)


def webhook(sender, source="github", event_type="issues.opened", addressed=True, **metadata):
    said = {"sender": sender, "source": source, "event_type": event_type, "addressed": addressed}
    return TurnEvent(
        id="e", type=types.EXTERNAL_NOTIFICATION, timestamp=START, metadata=metadata, **said
    )


def turn_of(*events):
    return Turn(turn_id="t", seat=Mock(), company="Acme", conversation=Mock(), events=events)


@pytest.mark.parametrize(
    ("one", "is_insider"),
    [
        (webhook("ada"), True),
        (webhook("dev"), True),
        (webhook("dev", bot=True), True),
        (webhook("ada", bot=True), False),
        (webhook("ada", sender_disabled=True), False),
        (webhook("dev[bot]"), False),
        (webhook("stranger"), False),
        (webhook("unknown"), False),
        (webhook(""), False),
        (webhook("ada", "gitlab"), False),
        (webhook("ada", "generic/alerts"), False),
        (webhook("ada", "unheard-of"), False),
        (webhook("operator:root", "tracker"), True),
        (webhook("dev", "pages", from_outsider=True), False),
        (event(types.TASK_ASSIGNED), True),
        (event(types.A2A_REQUEST), True),
        (event("any_other"), False),
    ],
)
def test_insiders_must_have_sent_every_event_of_a_turn(one, is_insider):
    assert from_insiders([one], COMPANY) is is_insider
    assert from_insiders([webhook("ada"), one], COMPANY, origin_was=True) is is_insider


@pytest.mark.parametrize("pusher", ["dev", "reads", "open", "bare", "own", "ada", "stranger"])
def test_a_failed_run_counts_only_for_an_agent_that_no_outsider_can_have_push(pusher):
    failed = webhook(pusher, event_type="workflow_run.completed", conclusion="failure")
    assert from_insiders([failed], COMPANY) is (pusher in ("dev", "reads"))


@pytest.mark.parametrize("type", [*FOLLOW_UPS, types.RUN_ANSWERED])
def test_an_answer_or_the_end_of_a_run_counts_as_the_turn_that_caused_it(type):
    assert from_insiders([event(type)], COMPANY, origin_was=True)
    assert not from_insiders([event(type)], COMPANY)


@pytest.mark.parametrize("type", [*ORDERS, *FOLLOW_UPS])
def test_one_marked_event_makes_the_whole_turn_an_outsiders(type):
    events = event(types.TASK_ASSIGNED), event(type, outsider=True)
    assert not from_insiders(events, COMPANY, origin_was=True)
    assert serves_outsider(turn_of(*events))
    assert not serves_outsider(turn_of(event(type)))


def test_a_webhooks_payload_cannot_set_the_mark():
    assert not serves_outsider(turn_of(webhook("ada", "generic/alerts", outsider=True)))


@pytest.mark.parametrize(
    ("from_outside", "insiders", "serves"),
    [(False, False, True), (True, True, True), (False, True, False)],
)
def test_a_turn_serves_an_outsider_if_its_events_or_its_log_say_so(from_outside, insiders, serves):
    turn = turn_of(event(types.RUN_ANSWERED))
    state_of(turn).woken_from_outside = from_outside
    state_of(turn).session = Mock(insiders=insiders)
    assert serves_outsider(turn) is serves


@pytest.mark.parametrize(
    ("author", "type", "marked", "read"),
    [
        ("ada", types.TASK_ASSIGNED, True, "ada (an outsider)"),
        ("", types.TASK_ASSIGNED, True, "(an outsider)"),
        ("dev", types.A2A_REQUEST, True, "dev (for an outsider)"),
        ("dev", types.A2A_MESSAGE, True, "dev"),
        ("ada", types.TASK_ASSIGNED, False, "ada"),
    ],
)
def test_a_model_reads_that_a_task_is_an_outsiders_whatever_name_it_has(author, type, marked, read):
    assert labelled(author, type, {"outsider": marked}) == read
