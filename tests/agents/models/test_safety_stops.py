"""A provider's safety stop is final. tests/real has the same for the frameworks and Codex."""

import asyncio
from asyncio import sleep
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from crewlet.agents.gateway import providers
from crewlet.agents.gateway.requests import UsageReader
from crewlet.agents.models.exceptions import safety_stop_in
from crewlet.agents.stops.safety_stop import Stop, ends
from crewlet.company import parse_company
from crewlet.errors import TaskFailed
from crewlet.turn import TurnEvent
from tests.agents.models.rig import HELLO, answered, asking, by_host, chain_of
from tests.doubles import Answer, Failure, Vendor
from tests.doubles.monitor import ERROR, FORMS, WHY, WORDS, stop
from tests.features.supervision.report.night import COMPANY, NOTIFY, play
from tests.features.work.wakes.scene import ADA, seat

pytestmark = pytest.mark.certifies(2220)

MAIN, SPARE = (f"openai: gpt-6, api: responses, base_url: 'http://{at}/v1'" for at in ("a", "b"))
CODE = ERROR["code"]
LIST = Answer(calls=[("work_list", {})])


@pytest.mark.quick
@pytest.mark.real
@pytest.mark.parametrize("form", FORMS)
def test_no_simpler_request_probe_or_spare_model_follows(form):
    main, spare = Vendor(Answer(calls=[("look", {})]), stop(form), "Done."), Vendor("Done.")

    async def run():
        async with asking(chain_of(by_host(a=main, b=spare), MAIN, SPARE)) as (ask, _):
            return await ask(answered(HELLO, await ask()))

    error = asyncio.run(run())
    assert (len(main.seen), spare.seen) == (2, [])
    assert WORDS in error.reason and WHY in error.reason


@pytest.mark.parametrize("form", FORMS[1:])
def test_the_gateway_finds_it_in_a_stream(form):
    reader = UsageReader(providers.OPENAI)
    reader.feed(stop(form).content)
    assert WORDS in reader.error.reason and reader.error.is_safety_stop


@pytest.mark.parametrize(
    ("printed", "words"),
    [
        (f"Error code: 403 - { ({'error': ERROR}) }", f"{WORDS} {WHY}"),
        (f"error=ResponseError(code='{CODE}', message=\"Don't.\", misalignment=None)", "Don't."),
        (f"terminal event `error`. code={CODE}; message=Stop here", "Stop here"),
        (f"{CODE}: Stop here", "Stop here"),
        (f"Tool {CODE} not found", None),
    ],
)
def test_it_is_found_in_the_errors_that_frameworks_print(printed, words):
    found = safety_stop_in(ValueError(printed))
    assert (found and found.reason) == words


NOON = datetime(2027, 1, 1, 12, tzinfo=UTC)
PEOPLE = """
name: Acme
roles:
  - {name: Ada, kind: human, contact: {github_login: ada}}
  - {name: Dev, contact: {github_login: dev, slack_user_id: UDEV}}
"""
REVIEW = {"source": "github", "event_type": "pull_request_review.submitted"}
FAILED_CI = {"event_type": "workflow_run.completed", "metadata": {"conclusion": "failure"}}
CHANGE = {"source": "tracker", "event_type": "item.changed", "sender": "ada"}


@pytest.mark.parametrize(
    ("fields", "counts"),
    [
        (REVIEW | {"sender": "ada"}, True),
        (REVIEW | {"sender": "ada", "timestamp": NOON - timedelta(seconds=1)}, False),
        (REVIEW | {"sender": "ada", "id": "stopped"}, False),
        (REVIEW | {"sender": "ada"} | FAILED_CI, False),
        (REVIEW | {"sender": "dev"}, False),
        (REVIEW | {"sender": "stranger"}, False),
        ({"source": "slack", "event_type": "message", "sender": "UKIM"}, False),
        ({"source": "gitea", "event_type": "issue_comment.created", "sender": "ci[bot]"}, False),
        ({"source": "slack", "event_type": "message", "sender": "UDEV"}, False),
        ({"source": "generic/alerts"}, False),
        ({"source": "generic/alerts", "sender": "monitor"}, False),
        ({"source": "generic/alerts", "sender": "dev"}, False),
        ({"source": "generic/alerts", "sender": "ada"}, True),
        (CHANGE | {"metadata": {"author_role": "operator"}}, True),
        (CHANGE | {"metadata": {"author_role": "operator", "reason": "unblocked"}}, False),
        (CHANGE | {"metadata": {"author_role": "operator", "by_machine": True}}, False),
        (CHANGE | {"metadata": {"author_role": "system"}}, False),
        ({"type": "a2a_message", "sender": "dev"}, False),
    ],
)
def test_which_events_start_a_fresh_session(fields, counts):
    event = TurnEvent(**{"id": "new", "type": "external_notification", "timestamp": NOON} | fields)
    assert ends(Stop(WORDS, NOON, ("stopped",)), event, parse_company(PEOPLE)) == counts


def with_vendor(test, *script, **options):
    """`test` also gets the vendor, which answers in place of the night's scripted model."""
    vendor = Vendor(*script)
    model = SimpleNamespace(transport=vendor.transport, errors=[])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("tests.features.supervision.report.night.ScriptedModel", lambda *_: model)
        play(lambda night: test(night, vendor), **options)


@pytest.mark.certifies(2221)
def test_an_item_waits_for_a_person_who_reads_the_providers_words():
    async def test(night, vendor):
        await night.new(assignee="dev", wait_s=5)
        await night.comment("Go on", by=seat("ops"))
        await night.replace_node("n2")
        await sleep(400)
        assert sum("handle dev" in one.system for one in vendor.seen) == 2
        assert await night.reminders() == ["ada"]
        (row,) = (await night.report())["needs_you"]
        assert (row["kind"], WHY in row["question"]) == ("asked", True)
        assert sum(WORDS in one["text"] for one in night.notices) == 1
        assert await night.first.node.request("dev", "Other work") == "Done."

        vendor.script[:] = [Answer(calls=[("work_update", {"key": "ENG-1", "state": "done"})]), "."]
        await night.comment("It was harmless", by=ADA)
        await sleep(70)
        assert ((await night.item()).state, await night.needs()) == ("done", [])

    with_vendor(test, LIST, stop("status"), "Done.", more=NOTIFY)


@pytest.mark.certifies(2221)
def test_only_a_persons_later_message_goes_on_with_a_chat():
    async def test(night, vendor):
        def ask(text, **options):
            return night.first.node.request("dev", text, conversation="kim", **options)

        await ask("First look")
        for text, options in (("Tidy up", {}), ("Try again", {"outsider": True})):
            with pytest.raises(TaskFailed, match=WORDS):
                await ask(text, **options)
        assert len(vendor.seen) == 3
        assert WORDS in str((await night.report())["needs_you"])
        assert await ask("I have looked, go on") == "Done."
        assert "Tidy up" in str(vendor.seen[-1].messages)
        assert "tool" not in [one["role"] for one in vendor.seen[-1].messages]

    with_vendor(test, LIST, "Looked.", stop("status"), "Done.")


@pytest.mark.slow
def test_a_message_from_before_the_stop_starts_no_session():
    async def test(night, vendor):
        await night.first.node.request("dev", "Look", conversation="kim")
        respond = vendor.respond

        async def slowly(request):
            await sleep(10)
            return respond(request)

        night.model.transport.handler = slowly
        for text in ("Tidy up", "And hurry"):
            await night.first.node.send("dev", text, conversation="kim")
            await sleep(5)
        await sleep(60)
        assert len(vendor.seen) == 2

    with_vendor(test, "Looked.", stop("status"), "Done.")


@pytest.mark.slow
def test_a_delayed_task_counts_from_when_it_was_sent():
    async def test(night, vendor):
        node = night.first.node
        await node.send("dev", "Remind me", conversation="kim", delay_s=30)
        await sleep(1)
        await node.send("dev", "Tidy up", conversation="kim")
        await sleep(60)
        assert len(vendor.seen) == 1
        assert await node.request("dev", "Go on", conversation="kim", delay_s=5) == "Done."

    with_vendor(test, stop("status"), "Done.")


@pytest.mark.slow
def test_the_stop_of_a_sub_agent_ends_the_turn_before_its_next_call():
    async def test(night, vendor):
        with pytest.raises(TaskFailed, match=WORDS):
            await night.first.node.request("dev", "Find out")
        assert len(vendor.seen) == 2
        assert "Plums" not in str(await night.report())

    calls = [("delegate", {"tasks": ["Read"]}), ("work_create", {"title": "Plums"})]
    company = COMPANY.replace("{models: [m]}", "{models: [m], subagents: 1}")
    with_vendor(test, Answer(calls=calls), stop("status"), "Done.", company=company)


@pytest.mark.slow
def test_a_filter_or_the_code_in_a_quoted_text_is_no_safety_stop():
    async def test(night, vendor):
        await night.new(assignee="dev", wait_s=200)
        assert await night.reminders() == [""]

    refusal = Failure(400, "The text 'misalignment_policy_violation' was flagged.")
    with_vendor(test, refusal, "Later.")
