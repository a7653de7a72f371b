"""Gives a turn only harmless tools until its item's plan is accepted, and tells it to plan.

A colleague whom the turn asks works for the same item, and so gets the same limits.
"""

from collections.abc import Iterable
from typing import Final

from actors.consumer.leased_mailbox import is_leased
from actors.delivery import Defer, FreeDefer
from crewlet.agents.prompt import FeatureBriefing
from crewlet.broker.queue.decode import event_of
from crewlet.errors import CrewletError
from crewlet.features.work.tracker.lookup import item_of
from crewlet.features.work.tracker.queries import OneItem
from crewlet.features.work.tracker.reads.plans import MEMBERSHIP, Membership
from crewlet.features.work.tracker.schema import STREAM
from crewlet.framework.feature import Host
from crewlet.framework.limitable import why_not_limitable
from crewlet.framework.skipping import skip_message
from crewlet.sources.native import POSITION, TRACKER
from crewlet.storage.statelog.answers import Freshness, Level
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.position import Position
from crewlet.turns.context import runs_model
from crewlet.turns.contract.attempt_state import ToolLimit
from crewlet.turns.contract.outcomes import Interrupted, reason_of
from crewlet.turns.contract.tool import Tool
from crewlet.turns.contract.turn import Abandon, Outcome, Turn, state_of
from crewlet.turns.pending import PendingTurn

HARMLESS_TOOLS: Final = frozenset(
    {"workspace_read", "workspace_search", "artifact_list", "artifact_get", "data_query"}
    | {"recall", "skill_load", "delegate"}
    | {"work_list", "work_get", "work_create", "work_update", "work_comment"}
    | {"page_list", "page_search", "page_get", "page_write"}
)
"""The node's tools that read, or write only to the tracker and the pages."""

DEFER_S: Final = 2.0

_NO_WORK: Final = "Until then you can read, ask and use the tracker, but change no file."

_TO_PLAN: Final = (
    "{key} needs a plan, which a person must accept before work begins. {no_work} Find out what "
    'must be done. To split the work, file parts with parent "{key}" and an assignee: they begin '
    "after the yes. Leave the state of {key}. Then answer with your plan. The person reads that "
    "answer beside the list of parts, and their decision wakes you."
)

_TO_HELP: Final = (
    "The plan of {goal} waits for a person's yes, and so does the work on {key}. {no_work} "
    "Only answer what you are asked."
)

_ACCEPTED: Final = (
    "A person has accepted the plan of {goal}. If you file or assign an item, or rewrite a part, "
    "that item waits for a further yes; say why in your answer."
)


def is_harmless(tool: Tool) -> bool:
    return tool.read_only if tool.server else tool.name in HARMLESS_TOOLS


async def apply_limit(host: Host, turn: Turn, key: str) -> Outcome | None:
    """Note the plan of the turn's item, and its limit. Return an outcome if it must not run."""
    try:
        found = await _membership(host, key, (one.trigger_position for one in turn.events))
    except CrewletError as error:
        return Interrupted(reason_of(f"cannot read {key}: {error}"), DEFER_S)
    state = state_of(turn)
    state.plan = found.plan
    if not found.waits:
        return None
    state.tool_limit = ToolLimit(is_harmless, f"the plan of {found.goal} waits for a yes")
    why = why_not_limitable(host.company(), turn.seat.handle, runs_model(turn))
    return Abandon(reason_of(why)) if why else None


async def skip_if_waiting(host: Host, work: PendingTurn, why: str) -> Defer | None:
    """Skip the messages about an item that waits, for a seat that the node cannot limit.

    The approval wakes the item's assignee anew.
    """
    key = work.partition.key.removeprefix(f"{TRACKER}:")
    events = map(event_of, work.messages)
    positions = [one.value(POSITION, str, "") for one in events if one.source == TRACKER]
    try:
        if positions and (await _membership(host, key, positions)).waits:
            for message in work.messages:
                await skip_message(host, work, message, why)
    except CrewletError as error:
        defer = FreeDefer if is_leased(work.messages[0].delivery) else Defer
        return defer(f"cannot read {key}: {error}", DEFER_S)
    return None


async def briefing(host: Host, turn: Turn) -> FeatureBriefing:
    """Return what a model is told in a turn that works for a plan."""
    state = state_of(turn)
    item = turn.work_item or state.helped_item
    assert item is not None
    found = await _membership(host, item.id)
    if state.tool_limit is None:
        return FeatureBriefing(_ACCEPTED.format(goal=found.goal))
    text = _TO_PLAN if item_of(turn) == found.goal else _TO_HELP
    return FeatureBriefing(text.format(key=item.id, goal=found.goal, no_work=_NO_WORK))


async def _membership(
    host: Host, key: str, positions: Iterable[str | None] | None = None
) -> Membership:
    """Read the item's plan, as of the `positions` of the changes that have woken the turn.

    A colleague's question has none, and this node's copy may be behind the asker's. So that read
    sees every confirmed write.
    """
    logs = host.state_logs
    if all(domain.name != TRACKER for domain in logs.domains()):
        return Membership()
    known = [Position.parse(one) for one in positions or () if one]
    for position in known:
        logs.raise_floor(position)
    level: Level = "stale" if known or positions is None else "linearizable"
    fresh = Freshness(level=level, min_position=logs.floors.of(STREAM))
    try:
        answer = await logs.read(MEMBERSHIP, OneItem(key=key), surface="rest", freshness=fresh)
    except Rejected, ValueError:  # it was purged, or the key is malformed
        return Membership()
    logs.raise_floor(answer.position)
    return answer.value
