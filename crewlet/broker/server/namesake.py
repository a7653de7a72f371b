"""Refuses to start a cluster member whose name a running member has.

nats-server refuses only the route between the two. The other members accept both, under one Raft
identity, so the check has to come before the second server starts. It is repeated once the server
listens, because two that start together both pass it.
"""

import asyncio
import json
import ssl
from typing import Final

from crewlet.broker.settings import ClusterMember, TlsSettings
from crewlet.errors import NodeRefused

GREETING_TIMEOUT_S: Final = 2.0
"""A peer that has not greeted by then counts as not running."""


async def refuse_namesake(member: ClusterMember, own_url: str = "") -> None:
    """Raise NodeRefused if one of the member's running peers has its name.

    Once the member's own server runs, `own_url` is its address for clients. The list of peers
    includes that server, which is recognised by its id and skipped.
    """
    settings = member.settings
    own = await _greeting(own_url.removeprefix("nats://"), None) if own_url else {}
    if own_url and not own:  # a server that is slow to greet must not be refused because of itself
        return
    greetings = await asyncio.gather(*(_greeting(peer, settings.tls) for peer in settings.peers))
    for peer, greeting in zip(settings.peers, greetings, strict=True):
        if own and greeting.get("server_id") == own.get("server_id"):
            continue
        if (greeting.get("cluster"), greeting.get("server_name")) == (settings.name, member.server):
            raise NodeRefused(
                f"the member at {peer} is already called {member.server!r}: two processes must not "
                "share a node id. Start each member once, with its own id (`node.id`, or "
                "CREWLET_NODE_ID). If one of the two has that node's data or its backup, rename "
                "the other. A replacement keeps the id of the member that it replaces: "
                "with a new one, the fleet no longer survives a failure "
                "(docs/guide/fleet.md#replacing-a-member)"
            )


async def _greeting(peer: str, tls: TlsSettings | None) -> dict[str, object]:
    """Return the INFO that a member sends on each new connection; empty if there is none."""
    host, _, port = peer.rpartition(":")
    try:
        async with asyncio.timeout(GREETING_TIMEOUT_S):
            reader, writer = await asyncio.open_connection(
                host.strip("[]"), int(port), ssl=_context(tls) if tls else None
            )
            try:
                line = await reader.readline()
            finally:
                writer.transport.abort()
        info = json.loads(line.removeprefix(b"INFO "))
    except OSError, ValueError:
        return {}
    return info if isinstance(info, dict) else {}


def _context(tls: TlsSettings) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(tls.ca)
    context.load_cert_chain(tls.cert, tls.key, password="")  # never prompt
    return context
