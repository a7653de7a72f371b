"""The `stream:` block of a node's settings, with cluster, leaf and TLS, and its validation.

A member is a node whose embedded broker is part of a cluster and stores messages. A leaf is a node
whose broker stores nothing and forwards to the members. `checked` validates the settings without
reading a file. `membership` and `leaf_link` then read the secrets and certificates.
"""

import hashlib
import itertools
import re
from pathlib import Path
from typing import Final, Literal
from urllib.parse import urlsplit

from msgspec import Struct

from crewlet.common.text_files import NotText, decoded
from crewlet.errors import ConfigError

_SECRET: Final = re.compile(r"[A-Za-z0-9_-]{16,256}")

CERT: Final = "run/tls-cert.pem"

KEY: Final = "run/tls-key.pem"

CA: Final = "run/tls-ca.pem"
"""`CERT`, `KEY` and `CA` are symlinks in the server's folder to the user's TLS files."""

LEAF_SECRET_VARIABLE: Final = "CREWLET_LEAF_SECRET"  # noqa: S105 - its name

LEAF: Final = "crewlet-leaf"
"""The user name with which leaves connect to members."""

_URL: Final = re.compile(r"([A-Za-z0-9_.-]+|\[[0-9A-Fa-f:.]+\]):([0-9]{1,5})")

SECRET_VARIABLE: Final = "CREWLET_CLUSTER_SECRET"  # noqa: S105 - its name

CLUSTER_SIZES: Final = (1, 3, 5)
"""How many members a cluster may have. Not two: if either stops, the other has no majority."""

LOOPBACK: Final = "127.0.0.1"

MEMBER: Final = "crewlet-member"
"""The user name for clients on other hosts. Its password is the cluster secret."""

_NAME: Final = re.compile(r"[A-Za-z0-9_-]{1,63}")

_HOST: Final = re.compile(r"[A-Za-z0-9_.:-]{1,253}")

_LOCAL_PEER: Final = re.compile(r"(127\.|localhost:|\[::1\]).*")

_PEER: Final = re.compile(r"([A-Za-z0-9_.-]+|\[[0-9A-Fa-f:.]+\]):([0-9]{1,5})")

Kind = Literal["embedded", "nats", "memory"]

Sync = Literal["always", "interval"]

_EXTERNAL: Final = (
    *("domain", "user", "password_file", "nkey_file", "creds_file"),
    *("tls_ca", "tls_cert", "tls_key", "tls_handshake_first"),
)
"""The fields that only `type: nats` uses, beside `url`."""

_DOMAIN: Final = re.compile(r"[^\s.*>]*")

EVENT_RETENTION_HOURS: Final = 720
"""How long the broker keeps events by default: 30 days (rule 29 of tests/contract.md)."""

LOG_RETENTION_HOURS: Final = 720
"""How long a finished turn stays in its conversation log."""

RANGES: Final = {
    "event_retention_hours": (1, 87600),
    "log_retention_hours": (1, 87600),
    # How long a seat follows an idle conversation. The store drops that row after 30 days anyway.
    "follower_retention_hours": (1, 720),
    # How long closed channels and finished long runs are kept. At least a day, which outlasts every
    # redelivery of a turn and an unused approval. At most 30 days, because the periodic cleanup
    # reads all that are kept.
    "channel_retention_hours": (24, 720),
    "run_retention_hours": (24, 720),
    # At least 20 s: after an outage of up to 10 s a client sends its acks and naks again, and the
    # message must not have gone to another reader by then. At most 30 minutes: the broker knows a
    # dead letter's id for an hour, so a redelivery in that time makes no second dead letter.
    "ack_window_s": (20, 1800),
}
"""The least and the greatest value of each duration."""

STORE: Final = "stream"
"""The default `store_dir`, below the data folder, so that messages survive a restart."""


def read_secret(value: str, file: str, *, key: str, variable: str) -> str:
    """Return the secret `value`, or if that is empty, the content of `file`.

    Raises ConfigError if the secret is unreadable or malformed. The error never contains the
    secret: it names the file, its setting `key`, or the environment `variable` that gave `value`.
    """
    secret = value or read_private(Path(file), key)
    if _SECRET.fullmatch(secret) is None:
        raise ConfigError(
            f"the secret of {file or variable} must be 16 to 256 letters, digits, '-' and '_': "
            "openssl rand -hex 32 makes one"
        )
    return secret


def check_private(path: Path, key: str) -> None:
    """Raise ConfigError if other users may access the file, and OSError if it is missing."""
    if path.stat().st_mode & 0o077:
        raise ConfigError(f"others may read {key} {path}: chmod 600 it")


def read_private(path: Path, key: str) -> str:
    """The stripped text of a file that only its owner may read.

    Raises ConfigError, which names `key`: the setting that gave the path.
    """
    try:
        check_private(path, key)
        return decoded(path.read_bytes()).strip()
    except OSError as error:
        raise ConfigError(f"{key} {path} cannot be read: {error.strerror}") from None
    except NotText as error:
        raise ConfigError(f"{key} {path} cannot be read: {error}") from None


class TlsSettings(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """PEM files: a member's certificate and key, and the CA that signed all members."""

    cert: str
    key: str
    ca: str

    def paths(self) -> dict[str, Path]:
        """Map each symlink in the server's folder to its target."""
        return {CERT: Path(self.cert), KEY: Path(self.key), CA: Path(self.ca)}


def checked_files(tls: TlsSettings) -> None:
    """Raise ConfigError for an unreadable file or a key that other users may read."""
    for name in ("cert", "key", "ca"):
        check_pem(Path(getattr(tls, name)), f"stream.cluster.tls.{name}")
    check_private(Path(tls.key), "stream.cluster.tls.key")


def check_pem(path: Path, key: str) -> None:
    """Raise ConfigError unless the path is a readable PEM file."""
    try:
        if b"-----BEGIN " not in path.read_bytes():
            raise ConfigError(f"{key} {path} is not a PEM file")
    except OSError as error:
        raise ConfigError(f"{key} {path} cannot be read: {error.strerror}") from None


def link_files(folder: Path, paths: dict[str, Path]) -> None:
    """Create the symlinks in the server's folder, replacing those of an earlier boot."""
    for name in (CERT, KEY, CA):
        (folder / name).unlink(missing_ok=True)
    for name, path in paths.items():
        (folder / name).symlink_to(path.absolute())


class LeafSettings(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The `stream.leaf` block. `urls` are the members' `host:leaf_port`. With `ca`, the leaf uses
    TLS and requires member certificates signed by it."""

    urls: tuple[str, ...] = ()
    secret: str = ""
    secret_file: str = ""
    ca: str = ""

    def __repr__(self) -> str:
        return f"LeafSettings(urls={self.urls!r})"


class LeafLink(Struct, frozen=True):
    """The resolved settings of a leaf's server. `server` is its name: the node id."""

    server: str
    settings: LeafSettings
    secret: str

    def __repr__(self) -> str:
        return f"LeafLink(server={self.server!r})"

    def files(self) -> dict[str, Path]:
        """Map each symlink that the server reads to its target."""
        return {CA: Path(self.settings.ca)} if self.settings.ca else {}


def checked_leaf(leaf: LeafSettings) -> None:
    """Raise ConfigError naming the invalid field."""
    if not leaf.urls:
        raise ConfigError("stream.leaf.urls is empty: name the members' host:leaf_port")
    for url in leaf.urls:
        matched = _URL.fullmatch(url)
        if matched is None or not 1 <= int(matched[2]) <= 65535:
            # The URL may contain a password, so the error does not quote it.
            raise ConfigError(
                "stream.leaf.urls: each is a host:port, without a scheme and without a user; the "
                f"secret comes from {LEAF_SECRET_VARIABLE} or stream.leaf.secret_file"
            )
    if not leaf.secret and not leaf.secret_file:
        raise ConfigError(
            f"stream.leaf needs the members' leaf secret: set "
            f"{LEAF_SECRET_VARIABLE}, or name a file with stream.leaf.secret_file"
        )


def leaf_link(leaf: LeafSettings, node_id: str) -> LeafLink:
    """Read the secret and check the CA file. Raises ConfigError if either is unusable."""
    if leaf.ca:
        check_pem(Path(leaf.ca), "stream.leaf.ca")
    secret = read_secret(
        leaf.secret,
        leaf.secret_file,
        key="stream.leaf.secret_file",
        variable=LEAF_SECRET_VARIABLE,
    )
    return LeafLink(node_id, leaf, secret)


class ClusterSettings(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The `stream.cluster` block.

    - `peers`: `host:port` of all members, including this one: 1, 3 or 5.
    - `host`, `port`: where this member listens for the others.
    - `client_port`, `leaf_port`: if set, where it accepts remote clients and leaves on `host`.
    - `secret` or `secret_file`: 16 to 256 letters, digits, '-' and '_'.
    - `leaf_secret` or `leaf_secret_file`: the same for leaves.
    - `tls`: enables TLS between members, and between members and leaves.
    """

    name: str = "crewlet"
    host: str = LOOPBACK
    port: int = 6222
    client_port: int = 0
    peers: tuple[str, ...] = ()
    secret: str = ""
    secret_file: str = ""
    leaf_port: int = 0
    leaf_secret: str = ""
    leaf_secret_file: str = ""
    tls: TlsSettings | None = None

    def __repr__(self) -> str:
        return f"ClusterSettings(name={self.name!r}, port={self.port}, peers={self.peers!r})"


class ClusterMember(Struct, frozen=True):
    """The resolved settings of a member's server. `server` is its name: the node id. `leaf_secret`
    is empty if it accepts no leaves."""

    server: str
    settings: ClusterSettings
    secret: str
    leaf_secret: str = ""

    def __repr__(self) -> str:
        return f"ClusterMember(server={self.server!r})"

    @property
    def routed(self) -> bool:
        """Whether the server needs connections to other members, which NATS calls routes.

        The only member of a cluster gets none, because with routes it would never elect a leader.
        """
        return len(self.settings.peers) > 1

    @property
    def route_password(self) -> str:
        """The password between members. It is a hash of `secret`, which clients log in with."""
        return hashlib.sha256(f"route\0{self.secret}".encode()).hexdigest()

    def files(self) -> dict[str, Path]:
        """Map each symlink that the server reads to its target."""
        return self.settings.tls.paths() if self.settings.tls else {}


def checked_cluster(cluster: ClusterSettings, replicas: int) -> None:
    """Raise ConfigError naming the invalid field."""
    if _NAME.fullmatch(cluster.name) is None:
        raise ConfigError("stream.cluster.name: letters, digits, '-' and '_', at most 63")
    if _HOST.fullmatch(cluster.host) is None:
        raise ConfigError("stream.cluster.host is not an address: write one, such as 0.0.0.0")
    for peer in cluster.peers:
        matched = _PEER.fullmatch(peer)
        if matched is None or not 1 <= int(matched[2]) <= 65535:
            raise ConfigError(f"stream.cluster.peers: {peer!r} is not a host:port")
    members = len(set(cluster.peers))
    if members != len(cluster.peers):
        raise ConfigError("stream.cluster.peers names a member twice")
    if members not in CLUSTER_SIZES:
        raise ConfigError(
            f"stream.cluster.peers names {members} members: list every one, this one included; "
            "a cluster has 1, 3 or 5, since two have no majority when either of them stops"
        )
    if replicas > members:
        raise ConfigError(
            f"stream.replicas is {replicas} in a cluster of {members}: name as many peers"
        )
    if members > 1 and replicas == 1:
        raise ConfigError(
            f"stream.replicas is 1 in a cluster of {members}: messages would be lost with the "
            "server that stores them; write `replicas: 3`"
        )
    ports = [port for port in (cluster.port, cluster.client_port, cluster.leaf_port) if port]
    if len(set(ports)) < len(ports):
        raise ConfigError(
            "stream.cluster: port, client_port and leaf_port share one address: give each a "
            "different number"
        )
    is_unreachable_for_peers = (
        cluster.host == LOOPBACK
        and members > 1
        and not any(map(_LOCAL_PEER.fullmatch, cluster.peers))
    )
    if is_unreachable_for_peers:
        raise ConfigError(
            f"stream.cluster.host is {LOOPBACK}, which other machines cannot reach, and no peer "
            "is on this machine: write this member's network address or 0.0.0.0, or localhost if "
            "a local proxy forwards the peers' connections"
        )
    if not cluster.secret and not cluster.secret_file:
        raise ConfigError(
            f"stream.cluster needs a secret that all its nodes share: set {SECRET_VARIABLE}, or "
            "name a file with stream.cluster.secret_file (for a new fleet: openssl rand -hex 32)"
        )
    _check_leaves(cluster)


def _check_leaves(cluster: ClusterSettings) -> None:
    """Raise ConfigError for a leaf port without a secret, or a secret file without a port."""
    has_secret = bool(cluster.leaf_secret or cluster.leaf_secret_file)
    if cluster.leaf_port and not has_secret:
        raise ConfigError(
            f"stream.cluster.leaf_port needs a secret to authenticate leaves: set "
            f"{LEAF_SECRET_VARIABLE}, or name a file with stream.cluster.leaf_secret_file"
        )
    if cluster.leaf_secret_file and not cluster.leaf_port:
        raise ConfigError(
            "stream.cluster.leaf_secret_file is set, but stream.cluster.leaf_port is not: name the "
            "port that leaves connect to"
        )


def membership(cluster: ClusterSettings, node_id: str) -> ClusterMember:
    """Read the secrets and check the TLS files. Raises ConfigError if any is unusable."""
    if cluster.tls is not None:
        checked_files(cluster.tls)
    secret = read_secret(
        cluster.secret,
        cluster.secret_file,
        key="stream.cluster.secret_file",
        variable=SECRET_VARIABLE,
    )
    if not cluster.leaf_port:
        return ClusterMember(node_id, cluster, secret)
    leaf_secret = read_secret(
        cluster.leaf_secret,
        cluster.leaf_secret_file,
        key="stream.cluster.leaf_secret_file",
        variable=LEAF_SECRET_VARIABLE,
    )
    if leaf_secret == secret:
        raise ConfigError(
            "the leaf secret is the same as the cluster secret, so a leaf's host could join as a "
            f"member: give {LEAF_SECRET_VARIABLE} another value"
        )
    return ClusterMember(node_id, cluster, secret, leaf_secret)


class StreamSettings(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The `stream:` block. `type` selects the broker; the rest of crewlet works the same on each.

    - `store_dir`: an embedded broker's folder, relative to the data folder; by default `stream`.
      Empty keeps messages in memory.
    - `sync`: `always` (an acknowledged write is on disk) or `interval` (every two minutes,
      nats-server's default: faster, but a power loss loses the writes since the last sync).
    - `url`: for `type: nats`, the servers, separated by commas. Credentials are percent-encoded.
    - `domain`, `user`, the `*_file` and the `tls_*` fields: for `type: nats`, see
      docs/reference/broker.md.
    - `replicas`: how many servers store each message.
    - `ack_window_s`: when a shared mailbox redelivers an unsettled message. It is applied to each
      mailbox that this client ensures. With None, a new one gets 1800 and others keep theirs.
    - `cluster`: joins the embedded brokers of several nodes (docs/guide/fleet.md).
    - `leaf`: this node's broker stores nothing and forwards to such a cluster.
    """

    type: Kind = "embedded"
    store_dir: str | None = None
    sync: Sync = "always"
    url: str = ""
    replicas: int = 1
    event_retention_hours: int = EVENT_RETENTION_HOURS
    log_retention_hours: int = LOG_RETENTION_HOURS
    cluster: ClusterSettings | None = None
    leaf: LeafSettings | None = None
    domain: str = ""
    user: str = ""
    password_file: str = ""
    nkey_file: str = ""
    creds_file: str = ""
    tls_ca: str = ""
    tls_cert: str = ""
    tls_key: str = ""
    tls_handshake_first: bool = False
    follower_retention_hours: int = 720
    channel_retention_hours: int = 168
    run_retention_hours: int = 24
    ack_window_s: int | None = None

    @property
    def folder(self) -> str:
        """The embedded broker's folder, or "" if it keeps no files."""
        if self.leaf is not None:
            return ""
        return STORE if self.store_dir is None else self.store_dir

    @property
    def alone(self) -> bool:
        """True if no other node can reach this broker."""
        return self.type != "nats" and self.cluster is None and self.leaf is None


def checked(settings: StreamSettings) -> StreamSettings:
    """Return the settings, or raise ConfigError naming an invalid or conflicting field."""
    _check_topology(settings)
    _check_url(settings.url)
    _check_external(settings)
    for key, (least, most) in RANGES.items():
        if (value := getattr(settings, key)) is not None and not least <= value <= most:
            unit = "hours" if key.endswith("_hours") else "seconds"
            raise ConfigError(
                f"stream.{key} is {value}: write a number of {unit} from {least} to {most}"
            )
    if settings.replicas not in (1, 3, 5):
        raise ConfigError(
            f"stream.replicas is {settings.replicas}: a quorum needs 1, 3 or 5 servers"
        )
    return settings


def _check_topology(settings: StreamSettings) -> None:
    """Raise ConfigError for fields that do not fit the type of broker, or each other."""
    if settings.type == "nats" and not settings.url:
        raise ConfigError("stream.type is nats, but stream.url is empty: name the server")
    if settings.type != "nats" and settings.url:
        raise ConfigError(
            f"stream.url is set, but stream.type is {settings.type}: only type nats uses a URL"
        )
    if settings.type != "embedded" and settings.store_dir:
        raise ConfigError(
            f"stream.store_dir is set, but stream.type is {settings.type}: "
            "only an embedded broker keeps files"
        )
    if settings.leaf is not None:
        _check_leaf(settings, settings.leaf)
    elif settings.cluster is not None:
        _check_cluster(settings, settings.cluster)
    elif settings.type != "nats" and settings.replicas != 1:
        raise ConfigError(
            "stream.replicas needs a cluster: write stream.cluster with its peers, stream.leaf "
            "with the members' addresses, or set stream.type to nats"
        )


def _check_leaf(settings: StreamSettings, leaf: LeafSettings) -> None:
    if settings.type != "embedded":
        raise ConfigError(
            f"stream.leaf is set, but stream.type is {settings.type}: a leaf is an embedded "
            "server; leave stream.type out"
        )
    if settings.cluster is not None:
        raise ConfigError(
            "stream.leaf and stream.cluster are both set: a leaf keeps no streams and is not "
            "a member; leave one of them out"
        )
    if settings.store_dir is not None:
        raise ConfigError(
            "stream.store_dir is set, but a leaf (stream.leaf) keeps no streams: leave it out; "
            "the members store all messages"
        )
    checked_leaf(leaf)
    if settings.replicas == 1 and len(leaf.urls) > 1:
        raise ConfigError(
            f"stream.replicas is 1, but stream.leaf.urls names {len(leaf.urls)} members: write "
            "`replicas: 3`, as on the members; a stream that this node creates is used by all"
        )


def _check_cluster(settings: StreamSettings, cluster: ClusterSettings) -> None:
    if settings.type != "embedded":
        raise ConfigError(
            f"stream.cluster is set, but stream.type is {settings.type}: only embedded brokers "
            "form one; a node without data of its own is a leaf of them (stream.leaf)"
        )
    if not settings.folder:
        raise ConfigError(
            "stream.cluster is set, but stream.store_dir is empty: a member that loses "
            "acknowledged writes could make its peers lose messages too"
        )
    checked_cluster(cluster, settings.replicas)


def _check_external(settings: StreamSettings) -> None:
    """Raise ConfigError for a wrong use of the fields for an external server (`type: nats`)."""
    given = [name for name in _EXTERNAL if getattr(settings, name)]
    if given and settings.type != "nats":
        raise ConfigError(
            f"stream.{given[0]} is set, but stream.type is {settings.type}: only type nats uses it"
        )
    for one, other in (("user", "password_file"), ("tls_cert", "tls_key")):
        if (one in given) != (other in given):
            raise ConfigError(f"stream.{one} and stream.{other} belong together: set both")
    logins: list[str] = [name for name in ("user", "nkey_file", "creds_file") if name in given]
    if "@" in settings.url:  # the URL itself has a user or a token
        logins.insert(0, "url")
    if len(logins) > 1:
        raise ConfigError(
            f"stream.{logins[0]} and stream.{logins[1]} both give credentials: keep one of them"
        )
    if _DOMAIN.fullmatch(settings.domain) is None:
        raise ConfigError("stream.domain must be one word without '.', '*' and '>'")


def _check_url(url: str) -> None:
    """Raise ConfigError for a malformed `url`. The error omits it, as it may have a password."""
    urls = servers(url)
    # A comma in a password leaves a URL without its host, followed by a host without a scheme.
    has_comma_in_password = any(
        "://" in one and "@" not in one and "://" not in other and "@" in other
        for one, other in itertools.pairwise(urls)
    )
    if has_comma_in_password or not all(map(_is_url, urls)):
        hint = "; percent-encode the user and the password (/ is %2F, a comma %2C, # %23, ? %3F)"
        raise ConfigError(
            "stream.url must look like nats://host:4222 or tls://host:4222"
            + (hint if "@" in url else "")
        )


def _is_url(text: str) -> bool:
    try:
        parts = urlsplit(text if "://" in text else f"nats://{text}")
        has_address = bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    after_host = parts.path + parts.query + parts.fragment
    return parts.scheme in ("nats", "tls") and has_address and "@" not in after_host


def servers(url: str) -> list[str]:
    """Split a `url` into its server addresses, in order."""
    return [one.strip() for one in url.split(",") if one.strip()]
