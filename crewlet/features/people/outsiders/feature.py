"""Marks each turn that an outsider has caused, so that it gets only the tools allowed for that.

The text of a person outside the company, such as the author of a public issue, may steer the model,
so tools that reach the company's data are withheld unless the company file allows them. A turn on
an item that was copied from an outsider's message is limited too.

If tools are withheld, the model is told in that turn, and a person once for each seat.
"""

from collections.abc import Awaitable, Callable
from functools import partial

from crewlet.agents.prompt import FeatureBriefing
from crewlet.agents.trust.insiders import from_insiders
from crewlet.features.people.outsiders.first_time import FirstTimes
from crewlet.features.work.tracker.lookup import strangers_copy
from crewlet.framework.feature import Host, Parts
from crewlet.framework.retrying import BackgroundRetrier
from crewlet.sources.native import TRACKER
from crewlet.turns.attempt import Stopped
from crewlet.turns.contract.turn import Outcome, Turn, state_of
from crewlet.turns.hooks import Call, TurnHooks
from crewlet.turns.messages.outsiders import GUESTS_TOOLS, withheld_in


async def setup(host: Host) -> Parts:
    first_times = FirstTimes(host)
    retrying = BackgroundRetrier("tools-withheld", host.closers)

    async def limit_tools(call: Call, turn: Turn) -> Outcome | Stopped:
        state = state_of(turn)
        # A colleague's answer, or the end of a run, counts as from outside if the turn that caused
        # it was an outsider's.
        state.woken_from_outside = not from_insiders(turn.events, host.company(), origin_was=True)
        if (item := turn.work_item) is not None and item.backend == TRACKER:
            state.insiders_limit = _CopyLimit(host, item.id, state.insiders_limit)
        outcome = await call(turn)
        if state.withheld:
            await retrying.run(partial(first_times.note, turn.seat.handle, state.withheld))
        return outcome

    return Parts(
        hooks=TurnHooks(wrap=(limit_tools,)),
        briefing=(_withheld_tools_briefing,),
        retire=(first_times.forget,),
    )


class _CopyLimit:
    """Limits a turn to a guest's tools if its item holds an outsider's text.

    Otherwise the `earlier` limit applies. The item is read only once in a turn.
    """

    def __init__(
        self, host: Host, key: str, earlier: Callable[[], Awaitable[tuple[str, ...]]]
    ) -> None:
        self._host = host
        self._key = key
        self._earlier = earlier
        self._is_copy: bool | None = None

    async def __call__(self) -> tuple[str, ...]:
        if self._is_copy is None:
            self._is_copy = bool(await strangers_copy(self._host.state_logs, self._key))
        return GUESTS_TOOLS if self._is_copy else await self._earlier()


async def _withheld_tools_briefing(turn: Turn) -> FeatureBriefing:
    """Tell the model which tools are withheld in this turn, if any."""
    if not (text := withheld_in(state_of(turn))):
        return FeatureBriefing()
    return FeatureBriefing(
        f"Some {text}. If the task needs them, say so, and do not guess. "
        "An operator can open them with these keys of the company file."
    )
