"""What the tracker adds to a node: its log, answers as comments, and the costs of items.

The tracker is crewlet's built-in list of work items. Most of its modules are imported on first use,
because only a company with a `project` needs them.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from actors.delivery import ReceivedMessage
from crewlet.agents.prompt import FeatureBriefing
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.features.work.tracker.agents.briefing import briefing_for_item
from crewlet.features.work.tracker.agents.earlier_comments import earlier_comments
from crewlet.features.work.tracker.answers import ItemComments
from crewlet.features.work.tracker.conversations import CopiedItems, ItemConversations
from crewlet.features.work.tracker.costs.lost_costs import SWEEP_S, LostCosts
from crewlet.features.work.tracker.costs.recording import ItemCosts
from crewlet.features.work.tracker.lookup import item_of, read_surroundings
from crewlet.features.work.tracker.requesters import people_to_ask
from crewlet.features.work.wakes.singleton import WakeSingleton
from crewlet.framework.domains.parts import DomainParts
from crewlet.framework.domains.register import StateLog, log_spec
from crewlet.framework.feature import Host, Parts, Singleton, with_log
from crewlet.sources.native import TRACKER, Delivery
from crewlet.turns.contract.turn import Turn
from crewlet.turns.hooks import TurnHooks

if TYPE_CHECKING:
    from crewlet.storage.statelog.domain import Tables
    from crewlet.storage.statelog.schema import StoredWakes


def _parts() -> DomainParts:
    from crewlet.features.work.tracker.verbs import PARTS  # only with a `project`

    return PARTS


LOG: Final = StateLog(
    spec=log_spec("tracker", "CREWLET_TRACKER_LOG"),
    parts=_parts,
    word="work",
    path="/work",
    areas=lambda company: company.projects,
    example="project: ENG",
    tools_key="work_tools",
    tool_settings=lambda company: company.work_tools,
)


@with_log(LOG)
async def setup(host: Host) -> Parts:
    costs = ItemCosts(host.state_logs)
    host.closers.push_async_callback(costs.stop)
    lost_costs = LostCosts(costs, host.broker, host.clock)
    sweep = Singleton("lost-costs", lost_costs.run, every_s=SWEEP_S, first_s=SWEEP_S)
    host.use(WakeSingleton).tasks.append(sweep)

    def amend(delivery: Delivery, row: StoredWakes, tables: Tables) -> Delivery:
        """Add details from the tracker's tables to a change that is about to wake seats."""
        from crewlet.features.work.tracker.writes.delivery import amended  # only with a `project`

        return amended(delivery, row, tables, host.company(), host.has_model, host.disabled.known)

    host.use(WakeSingleton).amend_with(TRACKER, amend)

    async def head_starts(waiting: Sequence[ReceivedMessage]) -> dict[str, float]:
        """Return how far the priority of its item moves each waiting message forward."""
        if not costs.is_on():
            return {}
        from crewlet.features.work.tracker import priorities  # only with a `project`

        return await priorities.head_starts(host.state_logs, waiting)

    async def briefing(turn: Turn) -> FeatureBriefing:
        """Return what the turn is told about its item: whom to ask, and the related items."""
        people: tuple[str, ...] = ()
        surroundings = None
        if key := item_of(turn):
            with suppress(CrewletError):  # without these people, questions go to the approvers
                people = await people_to_ask(host, turn.seat.handle, key)
            try:
                surroundings = await read_surroundings(host.state_logs, key)
            except StoreUnavailable:
                # A model must not work without them, because they may correct its task.
                if host.is_agent_or_program(turn.seat.handle):
                    raise
        return briefing_for_item(host.company(), turn, people, surroundings)

    hooks = TurnHooks(head_starts=(head_starts,), prepare=(costs.prepare,))
    return Parts(
        hooks=hooks,
        threads=(partial(earlier_comments, host.state_logs, company=host.company),),
        briefing=(briefing,),
        listeners=(costs.on_event,),
        erasers=(CopiedItems(host),),
        provides=(
            ItemComments(host.state_logs, host.company),
            ItemConversations(host),
            costs,
        ),
    )
