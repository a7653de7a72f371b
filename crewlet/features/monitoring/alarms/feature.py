"""Evaluates a node's alarms when they are asked for, and remembers when each was first seen."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime
from functools import cached_property, partial
from typing import TYPE_CHECKING, Final

from msgspec import Struct
from msgspec.structs import replace

from actors.admin import Caller, Refused
from actors.ports import BrokerError
from crewlet.broker.health import trouble_of
from crewlet.broker.replication import SupportsReplication
from crewlet.common.chores import Chore
from crewlet.errors import StoreUnavailable
from crewlet.features.monitoring.alarms import Alarm, rules
from crewlet.features.monitoring.alarms.absences import POLL_S, AbsenceTracker
from crewlet.features.monitoring.alarms.facts import Absent, FleetFacts, NodeFacts
from crewlet.features.monitoring.alarms.lasting import FailureTracker
from crewlet.features.monitoring.alarms.unreadable_rows import VERBS as ROW_VERBS
from crewlet.framework.feature import Host, Parts
from crewlet.framework.operation import Nothing, Rows, Verbs
from crewlet.framework.peers import ask_peer

if TYPE_CHECKING:
    from crewlet.features.monitoring.alarms.survey import Survey

EXIT_PARTIAL: Final = 4
"""The exit code of a listing that is incomplete."""

PEER_TIMEOUT_S: Final = 7.0
"""Longer than a node waits for its broker, so that a slow broker makes no node look silent."""


class Report(Struct, frozen=True, omit_defaults=True):
    """A node's alarms as one row, so that a node without alarms differs from a silent one."""

    alarms: tuple[Alarm, ...]
    absent: tuple[Absent, ...] = ()
    """The broker's servers that are missing or behind. The asking node may be too new to know."""


class NodeAlarms:
    """Computes this node's alarms and the fleet's, and keeps the time at which each began.

    They are computed only on request. Only `look_at_replicas` runs in the background.
    """

    def __init__(self, host: Host) -> None:
        self.host = host
        cluster = host.settings.stream.cluster
        self.absences = AbsenceTracker(len(cluster.peers) if cluster else 0)
        self._failure_trackers: list[FailureTracker] = []
        self._previous_alarms: dict[str, list[Alarm]] = {}

    @cached_property
    def survey(self) -> Survey:
        from crewlet.features.monitoring.alarms.survey import (
            Survey,  # a node that is not asked never needs it
        )

        return Survey(self.host)

    async def look_at_replicas(self, broker: SupportsReplication) -> None:
        """Note which servers of the broker's cluster are missing or behind."""
        with suppress(BrokerError, StoreUnavailable, TimeoutError):  # usual during an election
            found = await broker.replication()
            self.absences.see(found, await self.host.fleet.states(), self.host.clock.now())

    def lasting(self, code: str, what: str, fix: str) -> FailureTracker:
        """Register and return an alarm that another feature raises by reporting failures."""
        self._failure_trackers.append(FailureTracker(code, what, fix, self.host.clock))
        return self._failure_trackers[-1]

    def of_node(self, facts: NodeFacts) -> list[Alarm]:
        own = (
            replace(alarm, node=facts.node)
            for one in self._failure_trackers
            if (alarm := one.alarm())
        )
        return self._with_start_times(
            "node", rules.ordered([*rules.node_alarms(facts), *own]), facts.now
        )

    def of_broker(self) -> list[Alarm]:
        """Return what this node knows of its broker without asking it."""
        host = self.host
        facts = NodeFacts(
            node=host.node_id,
            now=host.clock.now(),
            connected=host.broker.connected,
            trouble=trouble_of(host.broker),
        )
        return self._with_start_times("broker", rules.node_alarms(facts), facts.now)

    def of_fleet(self, facts: FleetFacts) -> list[Alarm]:
        facts = replace(facts, absent=(*facts.absent, *self.absences.lasting))
        return self._with_start_times("fleet", rules.fleet_alarms(facts), facts.now)

    def of_unanswered(self, nodes: Iterable[str]) -> list[Alarm]:
        now = self.host.clock.now()
        what = "did not answer"
        return self._with_start_times(
            "unanswered", [rules.silent(node, what, now) for node in nodes], now
        )

    def _with_start_times(self, kind: str, alarms: list[Alarm], now: datetime) -> list[Alarm]:
        """Return the alarms with the times when each was first seen, and remember them."""
        self._previous_alarms[kind] = rules.dated(alarms, self._previous_alarms.get(kind, ()), now)
        return self._previous_alarms[kind]


VERBS: Final = Verbs[NodeAlarms]()


async def setup(host: Host) -> Parts:
    alarms = NodeAlarms(host)
    if host.settings.stream.replicas > 1 and isinstance(host.broker, SupportsReplication):
        look = partial(alarms.look_at_replicas, host.broker)
        host.chores.start(Chore("replicas", look, POLL_S, first_s=POLL_S), host.closers)
    return Parts(verbs=VERBS.bound(alarms) | ROW_VERBS.bound(host), provides=(alarms,))


@VERBS.add("alarms.local", Nothing, counts_as="harmless")
async def local(alarms: NodeAlarms, _: Nothing, caller: Caller) -> Rows:
    facts = await alarms.survey.of_node(await alarms.survey.mail())
    yield Report(tuple(alarms.of_node(facts)), alarms.absences.lasting if facts.connected else ())


@VERBS.add("alarms", Nothing, route="GET /alarms", about="The alarms of the fleet", row=Alarm)
async def of_fleet(alarms: NodeAlarms, _: Nothing, caller: Caller) -> Rows:
    """Yield the alarms, the most important first. Then refuse if a node did not answer."""
    found, missing = await alarms_of_fleet(alarms, caller)
    for alarm in found:
        yield alarm
    if missing:
        why = f"the list is incomplete: no answer from {', '.join(missing)}"
        raise Refused("partial", why, exit=EXIT_PARTIAL)


async def alarms_of_fleet(alarms: NodeAlarms, caller: Caller) -> tuple[list[Alarm], list[str]]:
    """Return the alarms, and the nodes that did not answer."""
    host = alarms.host
    peers = [id for id in await host.fleet.alive() if id != host.node_id]
    replies = asyncio.gather(*(_ask(host, peer, caller) for peer in peers))
    (found, fleet), reports = await asyncio.gather(_local_alarms_and_fleet_facts(alarms), replies)
    if fleet is not None:
        absent = tuple(server for report in reports for one in report for server in one.absent)
        found += alarms.of_fleet(replace(fleet, absent=absent))
    missing = [peer for peer, report in zip(peers, reports, strict=True) if not report]
    found += [alarm for report in reports for one in report for alarm in one.alarms]
    named = {alarm.node for alarm in found if alarm.code in ("node_silent", "node_gone")}
    found += alarms.of_unanswered(peer for peer in missing if peer not in named)
    return rules.ordered(rules.without_duplicate_causes(found)), missing


async def _ask(host: Host, peer: str, caller: Caller) -> list[Report]:
    """Return a list with the peer's one report, or [] if the peer does not answer."""
    return await ask_peer(
        host.broker, peer, "alarms.local", Nothing(), caller, Report, within_s=PEER_TIMEOUT_S
    )


async def _local_alarms_and_fleet_facts(
    alarms: NodeAlarms,
) -> tuple[list[Alarm], FleetFacts | None]:
    """Return this node's alarms, and the facts about the fleet.

    Those are None while the broker does not answer, because this node's view is then stale.
    """
    mail = await alarms.survey.mail()
    own = alarms.of_node(await alarms.survey.of_node(mail))
    return own, None if mail is None else await alarms.survey.of_fleet(mail)
