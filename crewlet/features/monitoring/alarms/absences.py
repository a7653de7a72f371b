"""Decides which servers have been missing from a NATS cluster for two minutes. No I/O.

The node counts that time itself. NATS marks a server `offline` only late, and forgets how long it
has been away with each change of leader.
"""

from collections.abc import Mapping
from datetime import datetime
from typing import Final

from crewlet.broker.replication import Replica, Replication, peer_id
from crewlet.features.monitoring.alarms.facts import Absent

POLL_S: Final = 15.0
ALARM_AFTER_S: Final = 120.0


class AbsenceTracker:
    """Follows the cluster's state. `lasting` has the servers that have been missing too long.

    `members` is the number of servers that `stream.cluster.peers` lists.
    """

    def __init__(self, members: int) -> None:
        self.lasting: tuple[Absent, ...] = ()
        self._members = members
        # For each stream and server that is behind: since when, and for how long it was seen so.
        self._seen: dict[tuple[str, str], tuple[datetime, float]] = {}

    def see(self, replication: Replication, nodes: Mapping[str, str], now: datetime) -> None:
        """Update `lasting` from the cluster's present state. Call this every POLL_S.

        `nodes` maps each known node to its state.
        """
        names = {peer_id(node): node for node in nodes}
        behind = list(replication.behind)
        if surplus := len(replication.voters) > self._members:
            # The cluster has more voters than are listed, as after a member got a new id. A missing
            # voter may hold no stream, but it still counts for the majority.
            alive = {peer for peer, node in names.items() if nodes[node] != "gone"}
            behind += [Replica("", peer) for peer in replication.voters if peer not in alive]
        before, self._seen = self._seen, {}
        lasting = {}
        for one in behind:
            # The time is counted for each stream apart. Under load, a server is often behind on
            # some stream, but not for long on the same one.
            since, seen_s = before.get((one.stream, one.peer), (now, 0.0))
            self._seen[one.stream, one.peer] = (since, seen_s + POLL_S)
            if seen_s >= ALARM_AFTER_S and one.peer not in lasting:
                server = one.server or names.get(one.peer, "")
                lasting[one.peer] = Absent(
                    server=server,
                    since=since,
                    holders=tuple(name for name in replication.holders if name != server),
                    gone=nodes.get(server) == "gone",
                    surplus=surplus,
                )
        self.lasting = tuple(lasting.values())
