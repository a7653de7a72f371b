"""Who ends a safety stop, and where a person reads of it: docs/reference/models.md."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from crewlet.agents.stops.safety_stop import Stop, ends
from crewlet.company import parse_company
from crewlet.errors import TaskFailed
from crewlet.events import types
from crewlet.inbound.disabled import SENDER_DISABLED
from crewlet.turn import TurnEvent
from tests.features.supervision.report.night import COMPANY, play
from tests.features.work.wakes.scene import seat
from tests.guards.test_adapter_endings import UNSAFE, Framework, refused

pytestmark = pytest.mark.certifies(2220, 2221)

NOON = datetime(2027, 1, 1, 12, tzinfo=UTC)
PEOPLE = parse_company("""
name: Acme
roles:
  - {name: Ada, kind: human, contact: {github_login: ada, slack_user_id: UADA}}
  - {name: Dev}
""")


def ends_it(type, **fields):
    event = TurnEvent(id="new", type=type, timestamp=NOON, **fields)
    return ends(Stop("unsafe", NOON, ()), event, PEOPLE)


@pytest.mark.parametrize(
    ("source", "sender", "metadata", "counts"),
    [
        ("slack", "UADA", {}, True),
        ("slack", "UADA", {"bot": True}, False),
        ("slack", "UADA", {SENDER_DISABLED: True}, False),
        ("slack", "ada", {}, False),
        ("slack", "", {}, False),
        ("github", "ada", {}, True),
        ("github", "ada", {SENDER_DISABLED: True}, False),
        ("github", "ada[bot]", {}, False),
        ("unheard-of", "ada", {}, False),
    ],
)
def test_only_a_persons_own_account_ends_the_stop(source, sender, metadata, counts):
    fields = {"source": source, "sender": sender, "metadata": metadata}
    assert ends_it(types.EXTERNAL_NOTIFICATION, **fields) == counts


@pytest.mark.parametrize(
    ("kind", "counts"), [("workflow_run.completed", False), ("issue_comment.created", True)]
)
def test_a_failed_ci_run_is_no_act_of_the_person_who_has_pushed(kind, counts):
    fields = {"source": "github", "sender": "ada", "metadata": {"conclusion": "failure"}}
    assert (
        ends_it(types.EXTERNAL_NOTIFICATION, event_type=kind, addressed=False, **fields) == counts
    )


@pytest.mark.parametrize(("sent_s", "counts"), [(-1, False), (0, True)])
def test_a_delayed_task_counts_from_when_it_was_sent(sent_s, counts):
    sent_at = NOON + timedelta(seconds=sent_s)
    assert ends_it(types.TASK_ASSIGNED, body="Go on", sent_at=sent_at) == counts


def test_the_end_of_a_run_counts_only_with_a_persons_words():
    assert ends_it(types.RUN_COMPLETED, metadata={"words_by": "ada", "words": "Keep that file"})
    assert not ends_it(types.RUN_COMPLETED, source="github", sender="ada")


def test_a_strangers_task_runs_again_once_a_person_has_written():
    async def test(night):
        agent = Framework(night, refused(UNSAFE), "Done.")

        def from_a_stranger():
            return agent.node.request("code", "Go", conversation="kim", outsider=True)

        for task in (agent.ask, from_a_stranger):
            with pytest.raises(TaskFailed, match="It went astray"):
                await task()
            await asyncio.sleep(1)
        assert len(agent.read) == 1
        assert [await agent.ask(), await from_a_stranger()] == ["Done."] * 2

    play(test)


async def kinds_with_the_words(night):
    rows = (await night.report())["needs_you"]
    return [row["kind"] for row in rows if "It went astray." in str(row)]


def test_the_report_has_the_words_if_the_item_is_closed():
    async def test(night):
        async def dropped(run):
            await run.before_request("a", "m", [], 10)
            await night.set(state="dropped", by=seat("code"), wait_s=1)
            await run.meter.fail("a", UNSAFE)
            raise UNSAFE

        Framework(night, dropped)
        await night.new(assignee="code")
        assert await night.reminders() == []
        assert await kinds_with_the_words(night) == ["alarm"]

    play(test)


def test_the_report_has_the_words_if_no_person_can_be_asked():
    async def test(night):
        Framework(night, refused(UNSAFE))
        await night.new(assignee="code")
        assert await night.reminders() == []
        assert await kinds_with_the_words(night) == ["alarm"]

    play(test, company=COMPANY.replace("  - {name: Ada, kind: human}\n", ""))


def test_a_person_is_asked_on_the_seats_item():
    async def test(night):
        Framework(night, refused(UNSAFE))
        await night.new(assignee="code")
        assert await night.reminders() == ["ada"]
        assert await kinds_with_the_words(night) == ["asked"]

    play(test)
