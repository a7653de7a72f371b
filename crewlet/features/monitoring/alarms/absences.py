"""Decides which servers a cluster has lacked for two minutes. No I/O.

The node counts that time itself. A server's `offline` comes late, and its age is lost with each
change of leader.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Final

from crewlet.broker.replication import Replica, Replication, peer_id
from crewlet.features.monitoring.alarms.facts import Absent

LOOK_S: Final = 15.0
AFTER_S: Final = 120.0


class Absences:
    """`members` is the number of `stream.cluster.peers`, and `lasting` the result."""

    def __init__(self, members: int) -> None:
        self.lasting: tuple[Absent, ...] = ()
        self._members = members
        self._seen: dict[tuple[str, str], tuple[datetime, float]] = {}

    def see(self, found: Replication, nodes: Mapping[str, str], now: datetime) -> None:
        """Take one look, which counts as LOOK_S. `nodes` has the state of each known node."""
        names = {peer_id(node): node for node in nodes}
        behind = list(found.behind)
        if surplus := len(found.voters) > self._members:
            # A member with a new id holds no stream, but the majority needs it all the same.
            alive = {peer for peer, node in names.items() if nodes[node] != "gone"}
            behind += [Replica("", peer) for peer in found.voters if peer not in alive]
        before, self._seen = self._seen, {}
        lasting = {}
        for one in behind:
            # Each stream counts by itself: under load, some replica lags at any moment.
            since, seen_s = before.get((one.stream, one.peer), (now, 0.0))
            self._seen[one.stream, one.peer] = (since, seen_s + LOOK_S)
            if seen_s >= AFTER_S and one.peer not in lasting:
                server = one.server or names.get(one.peer, "")
                lasting[one.peer] = Absent(
                    server=server,
                    since=since,
                    holders=tuple(name for name in found.holders if name != server),
                    gone=nodes.get(server) == "gone",
                    surplus=surplus,
                )
        self.lasting = tuple(lasting.values())
