"""Generates the embedded server's configuration text.

All paths are relative to the server's working folder, so that a user's path never has to be quoted
in nats-server's syntax.
"""

from typing import Final

from msgspec import Struct

from crewlet.broker.jetstream.wire.connection import DOMAIN
from crewlet.broker.jetstream.wire.dial import HEADROOM_BYTES, RECORD_BYTES
from crewlet.broker.server.files import LOG, RUN, SCRATCH
from crewlet.broker.settings import CA, CERT, KEY, LEAF, MEMBER, ClusterMember, LeafLink, Sync

PAYLOAD_BYTES: Final = RECORD_BYTES + 4 * HEADROOM_BYTES
LEAF_PAYLOAD_BYTES: Final = 2 * RECORD_BYTES
"""The server's `max_payload` in a fleet with leaves.

A fetched record comes as base64 in JSON, which is a third longer. Between a leaf and a member, an
oversized message breaks the connection instead of failing (measured).
"""

STORE_LIMIT_BYTES: Final = 2**50
"""The server's `max_file_store`: no limit in practice, since space.py keeps some of the disk free.

The server's default is 75% of what is free at its start. At that limit it refuses even the writes
that would empty a mailbox.
"""

_BASE: Final = """\
host: "{host}"
port: {port}
ports_file_dir: "{run}"
logfile: "{log}"
logfile_size_limit: 8388608
logfile_max_num: 3
max_payload: {max_payload}
max_pending: 268435456
ping_interval: "5s"
ping_max: 2
authorization {{
  users: [{users}]
}}
"""
# With the pings above, the server drops a frozen client after 15 s. During that time it still
# delivers messages to that client's outstanding fetches, where they are not handled.

_JETSTREAM: Final = """\
jetstream {{
  store_dir: "{store}"
  sync_interval: {sync}
  max_file_store: {limit}
{domain}}}
"""

_NAME: Final = 'server_name: "{server}"\n'

_CLUSTER: Final = """\
cluster {{
  name: "{name}"
  host: "{host}"
  port: {port}
  # Do not send clients to other members: each server has its own credentials.
  no_advertise: true
  authorization {{ user: "{user}", password: "{password}", timeout: 5 }}
  routes: [{routes}]
{tls}}}
"""

_LEAVES: Final = """\
leafnodes {{
  host: "{host}"
  port: {port}
  no_advertise: true
  authorization {{ user: "{user}", password: "{password}", timeout: 5 }}
{tls}}}
"""

_REMOTE: Final = """\
leafnodes {{
  reconnect: "{again}"
  remotes: [{{
    urls: [{urls}]
{tls}  }}]
}}
"""

LEAF_RECONNECT_DELAY: Final = "250ms"
"""How soon a leaf reconnects to another member."""

_ROUTE_TLS: Final = f"""\
  tls {{ cert_file: "{CERT}", key_file: "{KEY}", ca_file: "{CA}", verify: true, timeout: 5 }}
"""
# handshake_first: a leaf sends its secret only after it has verified the member.
_LEAF_LISTENER_TLS: Final = f"""\
  tls {{ cert_file: "{CERT}", key_file: "{KEY}", handshake_first: true, timeout: 5 }}
"""
_LEAF_REMOTE_TLS: Final = f"""\
    tls {{ ca_file: "{CA}", handshake_first: true, timeout: 5 }}
"""


class ServerSpec(Struct, frozen=True):
    """The settings of one server. A server that runs alone has neither `member` nor `leaf`.

    With `sync` None, streams are in memory and the folder is scratch space. A `leaf` keeps no
    streams.
    """

    user: str
    password: str
    sync: Sync | None = "always"
    member: ClusterMember | None = None
    leaf: LeafLink | None = None

    def __repr__(self) -> str:
        return f"ServerSpec(member={self.member!r}, leaf={self.leaf!r})"

    @property
    def host(self) -> str:
        """The address for clients: loopback, unless the member has a `client_port`."""
        member = self.member
        return member.settings.host if member and member.settings.client_port else "127.0.0.1"

    @property
    def wanted_port(self) -> int:
        """The member's `client_port`, or -1 to let the server choose."""
        return (self.member.settings.client_port if self.member else 0) or -1


def configuration(spec: ServerSpec, port: int) -> str:
    """Return the configuration text. It contains secrets, so its file must be private."""
    users = {spec.user: spec.password}
    member = spec.member
    if member is not None and member.settings.client_port:
        users[MEMBER] = member.secret
    with_leaves = spec.leaf is not None or (member is not None and bool(member.leaf_secret))
    text = _BASE.format(
        host=spec.host,
        port=port,
        run=RUN,
        log=LOG,
        max_payload=LEAF_PAYLOAD_BYTES if with_leaves else PAYLOAD_BYTES,
        users=", ".join(
            f'{{user: "{name}", password: "{password}"}}' for name, password in users.items()
        ),
    )
    if spec.leaf is not None:
        return text + _remote(spec.leaf)
    return text + _jetstream(spec.sync, domain=with_leaves) + (_member(member) if member else "")


def _jetstream(sync: Sync | None, *, domain: bool) -> str:
    return _JETSTREAM.format(
        limit=STORE_LIMIT_BYTES,
        store=SCRATCH if sync is None else ".",
        sync="always" if sync == "always" else '"2m"',
        domain=f'  domain: "{DOMAIN}"\n' if domain else "",
    )


def _member(member: ClusterMember) -> str:
    text = _NAME.format(server=member.server)
    if member.routed:
        text += _cluster(member)
    return text + (_leaves(member) if member.leaf_secret else "")


def _cluster(member: ClusterMember) -> str:
    settings = member.settings
    password = member.route_password
    return _CLUSTER.format(
        name=settings.name,
        host=settings.host,
        port=settings.port,
        user=MEMBER,
        password=password,
        routes=", ".join(f'"nats-route://{MEMBER}:{password}@{peer}"' for peer in settings.peers),
        tls=_ROUTE_TLS if settings.tls else "",
    )


def _leaves(member: ClusterMember) -> str:
    return _LEAVES.format(
        host=member.settings.host,
        port=member.settings.leaf_port,
        user=LEAF,
        password=member.leaf_secret,
        tls=_LEAF_LISTENER_TLS if member.settings.tls else "",
    )


def _remote(leaf: LeafLink) -> str:
    scheme = "tls" if leaf.settings.ca else "nats-leaf"
    urls = (f'"{scheme}://{LEAF}:{leaf.secret}@{url}"' for url in leaf.settings.urls)
    return _NAME.format(server=leaf.server) + _REMOTE.format(
        again=LEAF_RECONNECT_DELAY,
        urls=", ".join(urls),
        tls=_LEAF_REMOTE_TLS if leaf.settings.ca else "",
    )
