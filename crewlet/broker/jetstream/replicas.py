"""Finds the replicas of streams that are not current, and waits until they are."""

import asyncio
import contextlib
import secrets
import time
from collections.abc import Iterable, Mapping
from typing import Any, Final

from actors.ports import Unavailable
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.backups.snapshots import OURS
from crewlet.broker.jetstream.streams import SECOND
from crewlet.broker.jetstream.wire.api import CALL_TIMEOUT_S, Api, ApiError
from crewlet.broker.replication import Replica, Replication, peer_id

POLL_S: Final = 0.05
UNUSED_S: Final = 30
"""After this time the server deletes the consumer of `wait_until_applied` by itself."""


def replication_of(streams: Iterable[Mapping[str, Any]]) -> Replication:
    """Return which servers hold current copies and which replicas lag, from a list of streams.

    Only a stream's leader knows its followers, so this raises Unavailable if no stream has one.
    """
    behind = []
    holders = set()
    for info in streams:
        stream = info["config"]["name"]
        cluster = info.get("cluster", {})
        if not stream.startswith(OURS) or not cluster.get("leader"):
            continue
        holders.add(cluster["leader"])
        followers = cluster.get("replicas") or []
        for one in followers:
            if _is_current(one):
                holders.add(one["name"])
            else:  # a server that was not seen since a restart has a sentence as its name
                peer = one.get("peer") or peer_id(one["name"])
                is_known = peer_id(one["name"]) == peer
                behind.append(Replica(stream, peer, one["name"] if is_known else ""))
        if len(followers) < info["config"]["num_replicas"] - 1:
            behind.append(Replica(stream, ""))  # a replica that the leader does not even list
    if not holders:
        raise Unavailable("no stream has a leader")
    return Replication(behind=tuple(behind), holders=tuple(sorted(holders)))


def check_replicas(info: Mapping[str, Any], replicas: int) -> None:
    """Raise Unavailable unless all replicas in a stream's or a consumer's `info` are current."""
    followers = info.get("cluster", {}).get("replicas") or []
    behind = [one["name"] for one in followers if not _is_current(one)]
    if behind or len(followers) < replicas - 1:
        raise Unavailable(
            "the migration to storage format 2 needs every server of the cluster; "
            f"start {', '.join(sorted(behind)) or 'the missing ones'}"
        )


async def wait_until_applied(api: Api, stream: str, replicas: int) -> None:
    """Return when all replicas have applied every earlier update of the stream; else Unavailable.

    Only the leader confirms an update. But each server applies updates and new consumers in one
    order, so a server that replicates a consumer made now has applied the update.
    """
    if replicas == 1:
        return
    name = f"{names.PROBE_PREFIX}{secrets.token_hex(8)}"
    config = {
        "name": name,
        "deliver_policy": "new",
        "ack_policy": "explicit",
        "num_replicas": replicas,
        "mem_storage": True,
        "inactive_threshold": UNUSED_S * SECOND,
    }
    await api.call(f"CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": config})
    deadline = time.monotonic() + CALL_TIMEOUT_S
    while True:
        try:
            check_replicas(await api.call(f"CONSUMER.INFO.{stream}.{name}"), replicas)
            break
        except Unavailable:
            if time.monotonic() >= deadline:
                raise
        await asyncio.sleep(POLL_S)
    with contextlib.suppress(ApiError, Unavailable):
        await api.call(f"CONSUMER.DELETE.{stream}.{name}")


def _is_current(replica: Mapping[str, Any]) -> bool:
    """Whether a replica is up to date. Its `active` is 0 if it has never answered."""
    return bool(replica.get("current") and replica.get("active") and not replica.get("offline"))
