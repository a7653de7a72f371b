"""The keys of a node file's `stream:` block and of its nested tables."""

from collections.abc import Mapping
from typing import Final, get_args

from crewlet.broker import settings as stream
from crewlet.company.key import Key, Section

_STREAM: Final = {
    "type": Key(
        default="embedded",
        choices=get_args(stream.Kind),
        example="nats",
        about="An embedded broker, an external NATS server, or an in-memory broker.",
    ),
    "store_dir": Key(
        default="stream",
        example="/var/lib/acme/stream",
        may_be_empty=True,
        about="Folder of an embedded broker, below the data folder; '' keeps messages in memory.",
    ),
    "sync": Key(
        default="always",
        choices=get_args(stream.Sync),
        example="interval",
        about="When an acknowledged write reaches the disk: at once, or within two minutes.",
    ),
    "url": Key(
        example="nats://${NATS_HOST}:4222",
        about="The servers of `type: nats`, separated by commas.",
    ),
    "domain": Key(
        example="hub",
        about="The JetStream domain, if the servers are leaf nodes without JetStream.",
    ),
    "user": Key(example="crewlet", about="The user at the servers, unless `url` names one."),
    "password_file": Key(
        example="/etc/crewlet/nats.password", about="File with the password of `user`, mode 0600."
    ),
    "nkey_file": Key(
        example="/etc/crewlet/user.nk", about="File with the seed of the user's nkey, mode 0600."
    ),
    "creds_file": Key(
        example="/etc/crewlet/user.creds", about="File with the user's JWT and seed, mode 0600."
    ),
    "tls_ca": Key(
        example="/etc/crewlet/ca.pem",
        about="The authority that signed the servers' certificates; enables TLS.",
    ),
    "tls_cert": Key(
        example="/etc/crewlet/client.pem",
        about="The client certificate, for servers that verify one; enables TLS.",
    ),
    "tls_key": Key(
        example="/etc/crewlet/client.key", about="The client certificate's private key, mode 0600."
    ),
    "tls_handshake_first": Key(
        shape="flag",
        default="false",
        example="true",
        about="Start TLS before the greeting, for servers with `handshake_first`.",
    ),
    "replicas": Key(
        shape="integer",
        default="1",
        minimum=1,
        maximum=5,
        example="3",
        about="Servers that hold each message: 1, 3 or 5.",
    ),
    "event_retention_hours": Key(
        shape="integer",
        default="720",
        minimum=1,
        maximum=87600,
        example="168",
        about="Hours that events are kept.",
    ),
    "log_retention_hours": Key(
        shape="integer",
        default="720",
        minimum=1,
        maximum=87600,
        example="168",
        about="Hours that a finished turn stays in its conversation log. Later turns that were "
        "given its text store a copy, which expires with them.",
    ),
    "follower_retention_hours": Key(
        shape="integer",
        default="720",
        minimum=1,
        maximum=720,
        example="168",
        about="Hours that a seat follows a conversation after its last activity in it.",
    ),
    "channel_retention_hours": Key(
        shape="integer",
        default="168",
        minimum=24,
        maximum=720,
        example="48",
        about="Hours that the closed channel of a question between seats is kept.",
    ),
    "run_retention_hours": Key(
        shape="integer",
        default="24",
        minimum=24,
        maximum=720,
        example="168",
        about="Hours that a finished run stays visible.",
    ),
    "ack_window_s": Key(
        shape="integer",
        default="1800",
        minimum=20,
        maximum=1800,
        example="120",
        about="Seconds until a shared mailbox redelivers a message that is not settled.",
    ),
    "cluster": Key(shape="table", of="cluster", about="Joins embedded brokers into a cluster."),
    "leaf": Key(
        shape="table",
        of="leaf",
        about="Connects this node to a cluster without storing data on it.",
    ),
}

_CLUSTER: Final = {
    "name": Key(default="crewlet", example="acme", about="The cluster's name."),
    "host": Key(
        default="127.0.0.1",
        example="10.0.0.1",
        about="Address where this member listens for the others.",
    ),
    "port": Key(
        shape="integer",
        default="6222",
        minimum=1,
        maximum=65535,
        example="6301",
        about="Port where this member listens for the others.",
    ),
    "client_port": Key(
        shape="integer",
        default="0",
        minimum=0,
        maximum=65535,
        example="4222",
        about="Port for clients on other hosts, on the same address; 0 disables it.",
    ),
    "leaf_port": Key(
        shape="integer",
        default="0",
        minimum=0,
        maximum=65535,
        example="7422",
        about="Port for leaf nodes, on the same address; 0 disables it.",
    ),
    "peers": Key(
        shape="lines",
        example="[node-1:6222, node-2:6222, node-3:6222]",
        about="All members, this one included: 1, 3 or 5.",
    ),
    "secret_file": Key(
        default="CREWLET_CLUSTER_SECRET",
        example="/etc/crewlet/cluster.secret",
        about="File with the secret that all members share; else the variable holds it.",
    ),
    "leaf_secret_file": Key(
        default="CREWLET_LEAF_SECRET",
        example="/etc/crewlet/leaf.secret",
        about="File with the secret that authenticates leaves; else the variable holds it.",
    ),
    "tls": Key(
        shape="table",
        of="tls",
        about="Use TLS between members and to leaves. "
        "It needs your certificates; by default, members listen only on loopback.",
    ),
}

_TLS: Final = {
    "cert": Key(
        required=True,
        example="/etc/crewlet/node-1.pem",
        about="This member's certificate, for the name or address that its peers dial.",
    ),
    "key": Key(
        required=True,
        example="/etc/crewlet/node-1.key",
        about="The certificate's private key, mode 0600.",
    ),
    "ca": Key(
        required=True,
        example="/etc/crewlet/ca.pem",
        about="The authority that signed the certificates of all members.",
    ),
}

_LEAF: Final = {
    "urls": Key(
        shape="lines",
        required=True,
        example="[node-1:7422, node-2:7422, node-3:7422]",
        about="The members' addresses, as host:leaf_port.",
    ),
    "secret_file": Key(
        default="CREWLET_LEAF_SECRET",
        example="/etc/crewlet/leaf.secret",
        about="File with the secret that authenticates this leaf; else the variable holds it.",
    ),
    "ca": Key(
        example="/etc/crewlet/ca.pem",
        about="The authority that signed the members' certificates; enables TLS.",
    ),
}

STREAM_SECTIONS: Final[Mapping[str, Section]] = {
    "stream": _STREAM,
    "cluster": _CLUSTER,
    "tls": _TLS,
    "leaf": _LEAF,
}
