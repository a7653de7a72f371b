"""Who ends a safety stop, and where a person reads of it: docs/reference/models.md."""

from datetime import UTC, datetime

import pytest

from crewlet.agents.safety_stop import Stop, ends
from crewlet.company import parse_company
from crewlet.inbound.disabled import SENDER_DISABLED
from crewlet.turn import TurnEvent
from tests.guards.test_adapter_endings import UNSAFE, Framework, refused
from tests.report.night import COMPANY, play
from tests.wakes.scene import seat

pytestmark = pytest.mark.certifies(2220, 2221)

NOON = datetime(2027, 1, 1, 12, tzinfo=UTC)
PEOPLE = parse_company("""
name: Acme
roles:
  - {name: Ada, kind: human, contact: {github_login: ada, slack_user_id: UADA}}
  - {name: Dev}
""")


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
    event = TurnEvent(id="new", type="external_notification", timestamp=NOON, **fields)
    assert ends(Stop("unsafe", NOON, ()), event, PEOPLE) == counts


@pytest.mark.parametrize(
    ("kind", "counts"), [("workflow_run.completed", False), ("issue_comment.created", True)]
)
def test_a_failed_ci_run_is_no_act_of_the_person_who_has_pushed(kind, counts):
    fields = {"source": "github", "sender": "ada", "metadata": {"conclusion": "failure"}}
    event = TurnEvent(
        id="new", type="external_notification", timestamp=NOON, event_type=kind, **fields
    )
    assert ends(Stop("unsafe", NOON, ()), event, PEOPLE) == counts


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
        assert await night.chases() == []
        assert await kinds_with_the_words(night) == ["alarm"]

    play(test)


def test_the_report_has_the_words_if_no_person_can_be_asked():
    async def test(night):
        Framework(night, refused(UNSAFE))
        await night.new(assignee="code")
        assert await night.chases() == []
        assert await kinds_with_the_words(night) == ["alarm"]

    play(test, company=COMPANY.replace("  - {name: Ada, kind: human}\n", ""))


def test_a_person_is_asked_on_the_seats_item():
    async def test(night):
        Framework(night, refused(UNSAFE))
        await night.new(assignee="code")
        assert await night.chases() == ["ada"]
        assert await kinds_with_the_words(night) == ["asked"]

    play(test)
