"""Books the spending of a node that has died, so that budgets and history agree.

Before a model request, a node reserves money in a budget's account. If the node dies during the
request, an estimate is charged to the budget and published as an event.

A turn's finished requests are charged at once, but one event reports all those of a `Phase`, at its
end. If the node dies before that, the event is published here.
"""

import secrets
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from msgspec import Struct

from actors.ports import BrokerError, Clock
from crewlet.broker.queue import Publisher
from crewlet.company.sections.budget import Budget
from crewlet.events import Event, Trace
from crewlet.events.bodies import AuxiliarySpend
from crewlet.events.phases import Round, Spend
from crewlet.features.spending.budgets.account import (
    Account,
    AccountReservation,
    Spender,
    UnpublishedPhase,
)
from crewlet.features.spending.budgets.store import AccountStore
from crewlet.turns.contract.phases import Phase

PURPOSE: Final = "interrupted"


class Membership(Struct, frozen=True):
    """What this node knows of the fleet: its own id, and how long a node's lease lasts.

    `alive` lists the nodes that hold a lease. Without it, the reservation of another node counts as
    dead only when the reservation expires.
    """

    node: str = ""
    lease_s: float = 20.0
    alive: Callable[[], Awaitable[Sequence[str]]] | None = None


class InterruptedSpending:
    """Finds and books what dead nodes have left in the accounts.

    - `reservations`: the ids of the reservations that this process has open.
    - `phases`: this process's phases by span id, each with the budgets that it spends from.

    An open reservation or phase of this process is never taken for dead, even if it looks expired,
    as it does after the machine has slept.
    """

    def __init__(
        self, accounts: AccountStore, queue: Publisher, clock: Clock, fleet: Membership
    ) -> None:
        self.reservations: set[str] = set()
        self.phases: dict[str, tuple[Phase, set[Budget]]] = {}
        self._accounts = accounts
        self._queue = queue
        self._clock = clock
        self._fleet = fleet
        self._process = secrets.token_hex(4)
        self._started_at = clock.now()

    def spender(self, seat: str, turn_id: str) -> Spender:
        return Spender(self._fleet.node, self._process, seat, turn_id, self._clock.now())

    def watch(self, phase: Phase | None, budget: Budget) -> str:
        """Note that `phase` spends from `budget`, and return its id in that account.

        Return '' if there is no open phase.
        """
        if phase is None or not phase.is_open:
            return ""
        self.phases.setdefault(phase.trace.span_id, (phase, set()))[1].add(budget)
        return phase.trace.span_id

    async def book(self, budget: Budget, account: Account) -> bool:
        """Book what dead nodes have left in an account. False if there is nothing."""
        reservations = [
            id for id, one in account.reservations.items() if await self._is_abandoned(id, one)
        ]
        phases = [id for id, one in account.unpublished.items() if self._is_orphaned(id, one)]
        if not reservations and not phases:
            return False
        to_publish: list[tuple[Spender, Sequence[Round]]] = []

        def charge_abandoned(account: Account) -> bool:
            """Change the account. After a conflict this runs again, so it starts afresh."""
            to_publish.clear()
            for id in reservations:
                if (
                    (reservation := account.reservations.get(id))
                    and reservation.unfinished
                    and reservation.spender
                ):
                    estimate = reservation.unfinished.after(
                        self._estimated_runtime_s(reservation.spender)
                    )
                    account.lapse(id, estimate)
                    if reservation.publishes:
                        to_publish.append((reservation.spender, [estimate]))
            for id in phases:
                self.phases.pop(id, None)
                if lost := account.unpublished.pop(id, None):
                    to_publish.append((lost.spender, lost.rounds))
            return True

        # The write comes first, so that of two nodes only one publishes.
        await self._accounts.change(budget, charge_abandoned)
        for spender, rounds in to_publish:
            self._queue.record_soon(_event(spender, rounds))
        return True

    async def _is_abandoned(self, id: str, reservation: AccountReservation) -> bool:
        """Whether the reservation has expired, or the process that made it has died."""
        spender = reservation.spender
        if reservation.unfinished is None or spender is None or id in self.reservations:
            return False
        now = self._clock.now()
        if reservation.expires <= now or self._is_predecessor(spender):
            return True
        if self._fleet.alive is None or (now - spender.since).total_seconds() < self._fleet.lease_s:
            return False
        try:
            return spender.node not in await self._fleet.alive()
        except BrokerError:
            return False

    def _is_orphaned(self, id: str, phase: UnpublishedPhase) -> bool:
        """Whether no process will publish this phase any more.

        It is not enough that its node has lost the lease. That node may only be cut off, and still
        publish the phase before it expires.
        """
        if id in self.phases and self.phases[id][0].is_open:
            return False
        return phase.expires <= self._clock.now() or self._is_predecessor(phase.spender)

    def _is_predecessor(self, spender: Spender) -> bool:
        """Whether the spender was an earlier process of this same node."""
        is_here = bool(spender.node) and spender.node == self._fleet.node
        return is_here and spender.process != self._process

    def _estimated_runtime_s(self, spender: Spender) -> float:
        """Estimate how long the request ran before its node died.

        The estimate does not depend on the present time, so that all accounts get the same.
        """
        if not self._is_predecessor(spender):
            return self._fleet.lease_s
        return min(self._fleet.lease_s, (self._started_at - spender.since).total_seconds())


def _event(spender: Spender, rounds: Sequence[Round]) -> Event:
    spend = Spend.of(rounds)
    body = AuxiliarySpend(
        turn_id=spender.turn_id,
        agent_role=spender.seat,
        purpose=PURPOSE,
        started_at=spender.since,
        duration_s=sum(one.ms for one in rounds) / 1000,
        rounds=tuple(rounds),
        spend=spend,
        summary=f"work that was interrupted on node {spender.node} used {spend}",
    )
    # The event is dated back to the request, so that it falls on the day whose budget was charged.
    return Event.new(body.TYPE, at=spender.since, trace=Trace.root(), body=body)
