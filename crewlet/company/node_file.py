"""The node file: its keys, its reader, and the settings of one node.

A fleet has one company file, and one node file per node. The data folder is not a key; it is given
on the command line.
"""

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from msgspec import Struct, convert, field

from actors.machines.timing import LONGEST_TTL_S, Timing, scaled
from crewlet.broker import settings as stream
from crewlet.broker.settings import LEAF_SECRET_VARIABLE, SECRET_VARIABLE, StreamSettings
from crewlet.company.key import Key, Section
from crewlet.company.problems import FileRefused, Location, Problem, Report, shown
from crewlet.company.reader import SectionReader, SectionValues, is_filter
from crewlet.company.sign_in import (
    SIGN_IN_KEYS,
    SIGN_IN_SECTIONS,
    JoinSettings,
    OidcSettings,
    ProxySettings,
    read_sign_in,
    sign_in_faults,
)
from crewlet.company.stream_keys import STREAM_SECTIONS
from crewlet.company.yaml import blame_odd_spaces, read_source, read_yaml
from crewlet.errors import ConfigError
from crewlet.topics import is_handle

NODE_ID: Final = "node-0"
NODE_ID_VARIABLE: Final = "CREWLET_NODE_ID"
DASHBOARD_PORT: Final = 18400
"""Far from 8400, because the nodes of one machine often use the ports that follow it."""

ARTIFACTS_PORT: Final = 18500
LEAST_BLOB_BYTES: Final = 8 * 2**20

_URL: Final = re.compile(
    r"https?://(\[[0-9a-fA-F:]+\]|[A-Za-z0-9._-]+)(:[0-9]{1,5})?"
    r"(/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)*/?"
)
_URL_RULE: Final = "write a scheme, a host and perhaps a path, such as https://example.com/crewlet"
LONGEST_DRAIN_S: Final = 3600
_NEEDS_ID: Final = (
    "each node of a cluster needs a unique id: write `node: {id: ...}`, or set "
    f"{NODE_ID_VARIABLE}. A node that has run without an id keeps its history only as {NODE_ID}"
)
_ID_RULE: Final = "use lower-case letters, digits, '-' and '_', at most 63"
NODE_ROLES: Final = ("data", "ingress", "seats", "workers")
"""The roles that a node can have. A node that lists none has all of them."""

MODES: Final = ("normal", "maintenance", "seal")
LONGEST_MIN_AGE_DAYS: Final = 36_500

_STAND_INS: Final = {
    NODE_ID_VARIABLE: "another-node",
    SECRET_VARIABLE: "secret-of-another-machine",
    LEAF_SECRET_VARIABLE: "leaf-secret-of-another-machine",
}
"""Values for the variables that a node reads by itself, when a file is checked elsewhere."""


class ApiSettings(Struct, frozen=True, kw_only=True):
    """Address of the HTTP server. Port 0 selects a free port."""

    host: str = "127.0.0.1"
    port: int = 8400


class DashboardSettings(Struct, frozen=True, kw_only=True):
    """Address of the dashboard and the API. Without a port: DASHBOARD_PORT or, if taken, any free.

    `url` is the address that browsers use, if a proxy or another name leads to the listener.
    """

    enabled: bool = True
    host: str = "127.0.0.1"
    port: int | None = None
    url: str = ""
    oidc: OidcSettings | None = None
    proxy: ProxySettings | None = None
    join: JoinSettings | None = None

    def faults(self) -> list[tuple[str, str]]:
        """The keys of the sign-in that are not valid, each with the reason."""
        return list(sign_in_faults(self.url, self.oidc, self.proxy, self.join))


class ArtifactSettings(Struct, frozen=True, kw_only=True):
    """The port that shows artifacts, and the room for their bytes in the broker.

    Without a port: that of the last start, ARTIFACTS_PORT or, if taken, any free one."""

    host: str = "127.0.0.1"
    port: int | None = None
    url: str = ""
    max_bytes: int = 2**30


class NodeIdentity(Struct, frozen=True, kw_only=True):
    """A node's id, its limit of concurrent turns, its labels and its roles.

    `keeps_default_id` lets a node of a cluster be `node-0`, as writing that id in its file does."""

    id: str = NODE_ID
    max_concurrent: int = 16
    labels: Mapping[str, str] = field(default_factory=dict)
    roles: tuple[str, ...] = ()
    max_tool_servers: int = 32
    keeps_default_id: bool = False


class RetentionSettings(Struct, frozen=True, kw_only=True):
    """What the trim of the state logs keeps, and whether this node appends to them."""

    min_age_days: float = 7.0
    wait_for_backup: bool | None = None
    mode: str = "normal"
    backup_dir: str = ""


class SearchSettings(Struct, frozen=True, kw_only=True):
    """The folder with the files of the local model; if empty, the Hugging Face cache."""

    model_dir: str = ""


class NodeSettings(Struct, frozen=True, kw_only=True):
    """Settings of one node. `drain_timeout_s` limits how long a stop waits for running turns."""

    debug: bool = False
    stream: StreamSettings = field(default_factory=StreamSettings)
    api: ApiSettings = field(default_factory=ApiSettings)
    node: NodeIdentity = field(default_factory=NodeIdentity)
    drain_timeout_s: float = 30.0
    lease: Timing = field(default_factory=Timing)
    dashboard: DashboardSettings | None = None
    retention: RetentionSettings = field(default_factory=RetentionSettings)
    search: SearchSettings = field(default_factory=SearchSettings)
    artifacts: ArtifactSettings = field(default_factory=ArtifactSettings)


_NODE_FILE: Final = {
    "debug": Key(shape="flag", default="false", example="true", about="Log in more detail."),
    "stream": Key(shape="table", of="stream", about="Where the broker runs."),
    "api": Key(shape="table", of="api", about="Address of the HTTP server."),
    "dashboard": Key(shape="table", of="dashboard", about="Address of the dashboard and the API."),
    "artifacts": Key(shape="table", of="artifacts", about="Port and storage of artifacts."),
    "node": Key(shape="table", of="node", about="Id, capacity, labels and roles."),
    "lease": Key(shape="table", of="lease", about="How soon a failed node's seats are taken over."),
    "retention": Key(shape="table", of="retention", about="Trim and mode of the state logs."),
    "search": Key(shape="table", of="local_model", about="Where the model of `local` is."),
    "drain_timeout_s": Key(
        shape="number",
        default="30",
        minimum=0,
        maximum=LONGEST_DRAIN_S,
        example="60",
        about="Seconds that a stopping node waits for running turns.",
    ),
}

_LEASE: Final = {
    "ttl_s": Key(
        shape="number",
        default="20",
        minimum=0.5,
        maximum=LONGEST_TTL_S,
        example="30",
        about="Seconds after a node's last renewal until other nodes may take its seats.",
    ),
    "renew_s": Key(
        shape="number",
        default="a quarter of ttl_s",
        minimum=0.05,
        maximum=LONGEST_TTL_S,
        example="6",
        about="Seconds between renewals; two intervals must fit into ttl_s - margin_s.",
    ),
    "margin_s": Key(
        shape="number",
        default="3/20 of ttl_s",
        minimum=0.01,
        maximum=LONGEST_TTL_S,
        example="4",
        about="Seconds before expiry at which the node stops its turns, to allow for clock drift.",
    ),
}

_API: Final = {
    "host": Key(default="127.0.0.1", example="::1", about="Address to bind."),
    "port": Key(
        shape="integer",
        default="8400",
        minimum=0,
        maximum=65535,
        example="8080",
        about="Port to bind; 0 selects a free port.",
    ),
}

_DASHBOARD: Final = {
    "enabled": Key(
        shape="flag",
        default="true",
        example="false",
        about="Open the listener. By default it is on loopback, and needs a login.",
    ),
    "host": _API["host"],
    "port": Key(
        shape="integer",
        default=f"{DASHBOARD_PORT}, or a free port if that is taken",
        minimum=0,
        maximum=65535,
        example="9000",
        about="Port to bind; 0 selects a free port.",
    ),
    "url": Key(
        example="https://crewlet.example.com",
        about="The address that browsers use behind a proxy or a host name. It may have a path.",
    ),
}

_ARTIFACTS: Final = {
    "host": _API["host"],
    "port": Key(
        shape="integer",
        default=f"that of the last start, else {ARTIFACTS_PORT}, else a free port",
        minimum=0,
        maximum=65535,
        example="18401",
        about="Port that shows artifacts; it opens only beside the dashboard's.",
    ),
    "url": Key(
        example="https://files.example.com",
        about="The address that browsers use for that port; not the dashboard's.",
    ),
    "max_bytes": Key(
        shape="integer",
        default="1073741824",
        minimum=LEAST_BLOB_BYTES,
        maximum=10**12,
        example="10737418240",
        about="Room for the files of all artifacts; give each node the same.",
    ),
}

_NODE: Final = {
    "id": Key(
        default="CREWLET_NODE_ID, else node-0",
        example="node-1",
        about="The node's name; unique in the fleet.",
    ),
    "max_concurrent": Key(
        shape="integer",
        default="16",
        minimum=1,
        maximum=10_000,
        example="4",
        about="Maximum number of concurrent turns.",
    ),
    "max_tool_servers": Key(
        shape="integer",
        default="32",
        minimum=1,
        maximum=10_000,
        example="100",
        about="Maximum number of tool server processes; the longest idle one is stopped first.",
    ),
    "labels": Key(
        shape="filters", example="{zone: east}", about="Labels that a `placement` can require."
    ),
    "roles": Key(
        shape="lines",
        default="all",
        choices=NODE_ROLES,
        example="[seats, workers]",
        about="What the node does in the fleet; only nodes with `seats` run agents.",
    ),
}

_RETENTION: Final = {
    "min_age_days": Key(
        shape="number",
        default="7",
        minimum=0,
        maximum=LONGEST_MIN_AGE_DAYS,
        example="30",
        about="Days for which a record stays in its log, even if every node has applied it.",
    ),
    "wait_for_backup": Key(
        shape="flag",
        default="with one data node, until the log is 80 % full",
        example="true",
        about="Keep each record until `crewlet backup` has copied its effect. "
        "The default gives that up at last, because a full log would stop all writes.",
    ),
    "mode": Key(
        default="normal",
        choices=MODES,
        example="maintenance",
        about="With `maintenance` the node appends to no state log; `seal` also stops the trim.",
    ),
    "backup_dir": Key(
        example="/var/backups/crewlet",
        about="Folder in which `POST /backup` makes a new folder for each backup.",
    ),
}

_LOCAL_MODEL: Final = {
    "model_dir": Key(
        default="a download into the Hugging Face cache",
        example="/opt/models/minilm",
        about="The folder with the model's files.",
    ),
}

NODE_SECTIONS: Final[Mapping[str, Section]] = {
    "node file": _NODE_FILE,
    **STREAM_SECTIONS,
    "api": _API,
    "dashboard": {**_DASHBOARD, **SIGN_IN_KEYS},
    **SIGN_IN_SECTIONS,
    "artifacts": _ARTIFACTS,
    "node": _NODE,
    "lease": _LEASE,
    "retention": _RETENTION,
    "local_model": _LOCAL_MODEL,
}


def load_node_settings(
    path: Path | None = None, env: Mapping[str, str] | None = None
) -> NodeSettings:
    """Load a node file; without `path`, use the defaults. ConfigError lists all problems."""
    report = Report(str(path) if path else "the environment")
    settings = read_node_settings(path, report, env)
    if report or settings is None:
        raise FileRefused(report.problems)
    return settings


def check_node_settings(path: Path, env: Mapping[str, str] | None = None) -> list[Problem]:
    """Return the problems of a node file in file order; empty if the file is valid."""
    report = Report(str(path))
    read_node_settings(path, report, env)
    return report.problems


def checked_settings(settings: NodeSettings, *, own_broker: bool = True) -> NodeSettings:
    """Validate and return settings that may have been built in code.

    Raise a ConfigError that names the invalid field. `stream` is checked only with `own_broker`,
    which means that the node opens that broker itself.
    """
    node = settings.node
    if not is_handle(node.id):
        raise ConfigError(f"node.id: {shown(node.id)} is not a valid node id: {_ID_RULE}")
    if node.max_concurrent < 1:
        raise ConfigError(f"node.max_concurrent is {node.max_concurrent}: no turn would start")
    if node.max_tool_servers < 1:
        raise ConfigError(f"node.max_tool_servers is {node.max_tool_servers}: use at least 1")
    if not 0 <= settings.drain_timeout_s <= LONGEST_DRAIN_S:
        raise ConfigError(
            f"drain_timeout_s is {settings.drain_timeout_s}: use 0 to {LONGEST_DRAIN_S} seconds"
        )
    for role in node.roles:
        if role not in NODE_ROLES:
            raise ConfigError(f"node.roles: {shown(role)} is not one of {', '.join(NODE_ROLES)}")
    for name in node.labels:
        if not is_filter(name):
            raise ConfigError(
                f"node.labels: {shown(name)} is not a valid name: "
                "use lower-case letters, digits and '_'"
            )
    if settings.dashboard and (url := settings.dashboard.url) and not _is_address(url):
        raise ConfigError(f"dashboard.url: {shown(url)} is not valid: {_URL_RULE}")
    if settings.dashboard and (faults := settings.dashboard.faults()):
        raise ConfigError("dashboard.{}: {}".format(*faults[0]))
    if why := _artifacts_url_fault(settings.artifacts.url, settings.dashboard):
        raise ConfigError(f"artifacts.url: {why}")
    _check_retention(settings.retention)
    if own_broker:
        _check_roles(settings.stream, node.roles)
        stream.checked(settings.stream)
        if _is_clustered(settings.stream) and node.id == NODE_ID and not node.keeps_default_id:
            raise ConfigError(f"node.id: {_NEEDS_ID} (in Python, `keeps_default_id=True`)")
    return settings


def _check_retention(retention: RetentionSettings) -> None:
    if retention.mode not in MODES:
        modes = ", ".join(MODES)
        raise ConfigError(f"retention.mode: {shown(retention.mode)} is not one of {modes}")
    if not 0 <= retention.min_age_days <= LONGEST_MIN_AGE_DAYS:
        raise ConfigError(
            f"retention.min_age_days is {retention.min_age_days}: use 0 to {LONGEST_MIN_AGE_DAYS}"
        )


def read_node_settings(
    path: Path | None, report: Report, env: Mapping[str, str] | None = None
) -> NodeSettings | None:
    """Read a node file, and add its errors and warnings to `report`."""
    env = os.environ if env is None else env
    if report.skip_unset:
        env = {**_STAND_INS, **env}
    source = b"" if path is None else read_source(path, report)
    if source is None:
        return None
    settings = None
    if (table := read_yaml(source, report, may_be_empty=True)) is not None:
        written = {key.text for key, _ in table.entries}
        if "name" in written and written & {"roles", "units"}:
            report.add(
                Location(), "", "this is a company file, not a node file: leave out `--node`"
            )
            return None
        record = SectionReader(NODE_SECTIONS, env, report).record(table, "node file")
        settings = _settings(record, env, report)
    blame_odd_spaces(source, report)
    return settings


def _settings(record: SectionValues, env: Mapping[str, str], report: Report) -> NodeSettings:
    """Build the settings from the file's values, and report those that do not fit together."""
    api = record.block("api")
    node = record.record("node") or SectionValues(Location(), "")
    broker = _stream(record, node.lines("roles"), env, report)
    node_id = _written_id(node, env, report)
    if _is_clustered(broker) and not node_id:
        report.add(node.at("id")[0], "node.id", _NEEDS_ID)
    keeps_default_id = _is_clustered(broker) and node_id == NODE_ID
    dashboard = _dashboard(record.record("dashboard"), report)
    artifacts = record.block("artifacts")
    if why := _artifacts_url_fault(artifacts.line("url"), dashboard):
        report.add(*artifacts.at("url"), why)
    return record.onto(
        NodeSettings(),
        artifacts=artifacts.onto(ArtifactSettings()),
        stream=broker,
        api=api.onto(ApiSettings()),
        node=node.onto(NodeIdentity(), id=node_id or NODE_ID, keeps_default_id=keeps_default_id),
        lease=_lease(record, report),
        dashboard=dashboard,
        retention=record.block("retention").onto(RetentionSettings()),
        search=record.block("search").onto(SearchSettings()),
    )


def _dashboard(block: SectionValues | None, report: Report) -> DashboardSettings | None:
    if block is None:
        return None
    if (url := block.line("url")) and not _is_address(url):
        report.add(*block.at("url"), f"{block.written('url')} is not valid: {_URL_RULE}")
    settings = block.onto(DashboardSettings(), **read_sign_in(block))
    for key, why in () if report or report.skipped else settings.faults():
        report.add(*block.at(key), why)
    return settings


def _artifacts_url_fault(url: str, dashboard: DashboardSettings | None) -> str:
    """Return what is wrong with `artifacts.url`, or ''."""
    if url and (not _is_address(url) or urlsplit(url).path.strip("/")):
        return "write a scheme and a host without a path, such as https://files.example.com"
    if url and dashboard and urlsplit(url.lower())[:2] == urlsplit(dashboard.url.lower())[:2]:
        return "artifacts need another host or port than the dashboard, because they run scripts"
    return ""


def _is_address(url: str) -> bool:
    try:
        return bool(_URL.fullmatch(url)) and urlsplit(url).port != 0
    except ValueError:  # an invalid IPv6 address or port
        return False


def _stream(
    record: SectionValues, roles: tuple[str, ...], env: Mapping[str, str], report: Report
) -> StreamSettings:
    """Return the checked `stream` settings, or the defaults if the file already has problems."""
    block = record.record("stream")
    values = {} if block is None else _stream_values(block, env)
    if report or report.skipped:
        return StreamSettings()
    settings = convert(values, StreamSettings)
    try:
        _check_roles(settings, roles)
        return stream.checked(settings)
    except ConfigError as error:
        report.add((block or record).location, "stream", str(error))
    return settings


def _stream_values(block: SectionValues, env: Mapping[str, str]) -> dict[str, Any]:
    """Return the values of `stream`, plus the secrets from the environment."""
    values = dict(block.values)
    cluster = block.record("cluster")
    leaf = block.record("leaf")
    leaf_secret = env.get(LEAF_SECRET_VARIABLE, "")
    if cluster is not None:
        values["cluster"] = {
            **_nested(cluster, "tls"),
            "secret": "" if cluster.line("secret_file") else env.get(SECRET_VARIABLE, ""),
            "leaf_secret": "" if cluster.line("leaf_secret_file") else leaf_secret,
        }
    if leaf is not None:
        values["leaf"] = {**leaf.values, "secret": "" if leaf.line("secret_file") else leaf_secret}
    return values


def _nested(record: SectionValues, word: str) -> dict[str, Any]:
    """Return a table's values, with the nested table `word` as a plain dict."""
    inner = record.record(word)
    return dict(record.values) if inner is None else {**record.values, word: dict(inner.values)}


def _check_roles(settings: StreamSettings, roles: tuple[str, ...]) -> None:
    """Check that the role `data` is given if and only if the embedded broker stores streams."""
    if settings.leaf is not None and "data" in roles:
        raise ConfigError(
            "node.roles names data, but a leaf (stream.leaf) keeps no streams: leave data out, or "
            "write stream.cluster instead"
        )
    embedded = settings.type == "embedded" and settings.leaf is None
    if embedded and roles and "data" not in roles:
        raise ConfigError(
            "node.roles does not name data, but an embedded broker keeps streams: add data, or "
            "make this node a leaf of the members (stream.leaf.urls)"
        )


def _lease(record: SectionValues, report: Report) -> Timing:
    """Read `lease`. Missing values are scaled in proportion to the given ones."""
    block = record.record("lease")
    if block is None:
        return Timing()
    stated = {word: float(block.number(word, 0.0)) for word in _LEASE if word in block.values}
    try:
        return scaled(stated.get("ttl_s"), stated.get("renew_s"), stated.get("margin_s"))
    except ValueError as error:
        if all(word in block.values for word in block.locations):  # else already reported
            report.add(block.location, block.path, str(error))
        return Timing()


def _is_clustered(settings: StreamSettings) -> bool:
    """Whether the node's broker joins others. It then needs a node id of its own as its name."""
    peers = () if settings.cluster is None else settings.cluster.peers
    return settings.leaf is not None or len(peers) > 1


def _written_id(node: SectionValues, env: Mapping[str, str], report: Report) -> str:
    """Return the id in the file or in the variable; empty if there is none."""
    if node.has("id"):
        name = node.line("id")
        if name and not is_handle(name):
            report.add(*node.at("id"), f"{node.written('id')} is not a valid node id: {_ID_RULE}")
        return name
    name = env.get(NODE_ID_VARIABLE, "")
    if name and not is_handle(name):
        report.add(
            node.location,
            "node.id",
            f"{shown(name)} in {NODE_ID_VARIABLE} is not a valid node id: {_ID_RULE}",
        )
    return name
