"""Choosing the work item of a turn from its events."""

from typing import Any

import pytest

from crewlet.events import types
from crewlet.events.bodies import WorkItem
from crewlet.sources import Notification
from crewlet.turns.build import NOTHING, Charge, charge_of
from crewlet.turns.messages.constituent import Constituent
from tests.inbound.inbound_bench import START
from tests.turns.digests import VENDORS, own

ITEM = WorkItem(backend="jira", id="POC-7", key="POC-7", project="POC")
CARRIED = {"backend": "jira", "id": "POC-7", "key": "POC-7", "project": "POC"}

pytestmark = pytest.mark.certifies(167)


def notification(identity: str, **metadata: Any) -> Constituent:
    fields = {"conversation_identity": identity, **metadata}
    return Constituent(id="e", type=types.EXTERNAL_NOTIFICATION, timestamp=START, metadata=fields)


def own_event(type: str, **metadata: Any) -> Constituent:
    return Constituent(id="e", type=type, timestamp=START, metadata=metadata)


@pytest.mark.parametrize(
    ("identity", "key", "project"),
    [
        ("jira:POC-7", "POC-7", "POC"),
        ("github:acme/rocket#7", "acme/rocket#7", "acme/rocket"),
        ("gitlab:acme/space/rocket!9", "acme/space/rocket!9", "acme/space/rocket"),
        ("gitlab:acme/rocket#7", "acme/rocket#7", "acme/rocket"),
        ("gitlab:acme&3", "acme&3", "acme"),
    ],
)
def test_a_numbered_issue_or_merge_request_is_a_work_item(
    identity: str, key: str, project: str
) -> None:
    backend = identity.partition(":")[0]
    item = WorkItem(backend=backend, id=key, key=key, project=project)
    assert charge_of([notification(identity)]) == Charge(item, "trigger")


@pytest.mark.parametrize(
    "identity",
    [
        "",
        "github:acme/rocket@613b1a2",
        "gitlab:acme/rocket$53",
        "gitlab:acme/rocket/wiki/boot",
        "confluence:4711",
        "slack:C9:1718.001",
        "generic/deploys:7",
        "plane:775c5716-0000-4617-bb9f-2cd843911268",
        "jira:",
    ],
)
def test_chats_commits_and_pages_are_not_work_items(identity: str) -> None:
    assert charge_of([notification(identity)]) == NOTHING


def test_metadata_tells_work_items_from_pages_and_discussions() -> None:
    item = charge_of([notification("plane:u-1", work_item="u-1", project="p-1")])
    assert item == Charge(WorkItem(backend="plane", id="u-1", project="p-1"), "trigger")
    assert charge_of([notification("plane:u-1", page="u-1", project="p-1")]) == NOTHING
    assert charge_of([notification("github:acme/rocket#4", event="discussion_comment")]) == NOTHING


@pytest.mark.parametrize(
    ("type", "basis"),
    [
        (types.A2A_REQUEST, "asked_by"),
        (types.A2A_MESSAGE, "asked_by"),
        (types.RUN_COMPLETED, "resume"),
        (types.RUN_FAILED, "resume"),
    ],
)
def test_engine_events_carry_their_work_item_with_a_basis(type: str, basis: str) -> None:
    assert charge_of([own_event(type, work_item=CARRIED)]) == Charge(ITEM, basis)  # type: ignore[arg-type]
    for odd in (None, {}, [], "POC-7", {"backend": 1, "id": "x"}):
        assert charge_of([own_event(type, work_item=odd)]) == NOTHING


def test_other_events_cannot_carry_a_work_item() -> None:
    assert charge_of([own_event(types.TASK_ASSIGNED, work_item=CARRIED)]) == NOTHING
    assert charge_of([notification("slack:C9", work_item=CARRIED)]) == NOTHING


def test_a_resumed_turn_keeps_its_work_item_when_merged() -> None:
    ended = own_event(types.RUN_COMPLETED, work_item=CARRIED)
    assert charge_of([ended, notification("github:acme/rocket#7")]).basis == "resume"
    assert charge_of([own_event(types.RUN_COMPLETED), notification("jira:POC-7")]) == Charge(
        ITEM, "trigger"
    )


@pytest.mark.parametrize("vendor", VENDORS)
def test_all_deliveries_of_one_conversation_name_one_item(vendor: str) -> None:
    """Two names for one item would split its cost."""
    found: dict[str, set[str]] = {}
    for one in own(vendor):
        if isinstance(one, Notification) and one.conversation_identity:
            facts = {**one.metadata, "conversation_identity": one.conversation_identity}
            constituent = Constituent(
                id="e", type=types.EXTERNAL_NOTIFICATION, timestamp=START, metadata=facts
            )
            item = charge_of([constituent]).work_item
            found.setdefault(one.conversation_identity, set()).add(
                str(item and (item.id, item.key))
            )
    assert found
    assert {key: names for key, names in found.items() if len(names) > 1} == {}
