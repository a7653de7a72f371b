"""Records the cluster member that a broker's store belongs to, and refuses a mismatch.

nats-server opens any store. A member's store that runs alone becomes a second company, and when it
joins again, the cluster silently drops what it has stored meanwhile. Two members that start from
copies of one store could both vote with the same history.
"""

from pathlib import Path
from typing import Final

import msgspec
import structlog
from msgspec import Struct

from crewlet.broker.settings import ClusterMember
from crewlet.common import disk
from crewlet.errors import BrokerRefused

OWNER_FILE: Final = "member.json"
GUIDE: Final = "docs/guide/fleet.md"
_EMPTY: Final = (
    "an empty data folder while the other members run. Keep the old folder, because the others "
    f"lack its unpushed commits and its history ({GUIDE})"
)

log = structlog.get_logger(__name__)


class StoreOwner(Struct, frozen=True):
    """The member that last ran on a store. If the file is damaged, its names are unknown."""

    node: str = ""
    cluster: str = ""
    ran_alone: bool = False

    def __str__(self) -> str:
        return f"{self.node} in the cluster {self.cluster}" if self.node else "a cluster's member"


def owner_of(member: ClusterMember | None) -> StoreOwner | None:
    """Return this member as a store's owner. None for a server without peers."""
    return StoreOwner(member.server, member.settings.name) if member and member.routed else None


def check_alone(folder: Path) -> None:
    """Raise BrokerRefused if the store is a member's."""
    stored = _read(folder)
    if stored is not None and not stored.ran_alone:
        raise BrokerRefused(
            f"{folder} belongs to {stored}. Alone it would be a second company, whose work the "
            "fleet never gets: start it with its node file (`--node NODE.yaml`), whose "
            f"stream.cluster names all members. To go from a fleet to one node, see {GUIDE}"
        )


def check_member(folder: Path, wanted: StoreOwner | None = None) -> None:
    """Raise BrokerRefused if the store has messages that are not those of the member `wanted`."""
    if not has_streams(folder):  # so a wrong name can be corrected during the first boot
        return
    stored = _read(folder) or StoreOwner()
    if stored.ran_alone:
        raise BrokerRefused(
            f"{folder} has run without its cluster, which would drop "
            "the tasks, answers, items, tokens and pauses of that time. To give those up, start "
            f"this member with {_EMPTY}. If all members have run alone, delete the "
            f"{OWNER_FILE} of each"
        )
    if not _has_cluster_files(folder):
        raise BrokerRefused(
            f"{folder} has the data of a standalone broker, and a cluster would start without it: "
            "start the node with its old settings, run `crewlet backup`, and `crewlet restore` "
            "that into a new data folder, for a member with the node's old id "
            f"({GUIDE}#from-one-node-to-a-fleet)"
        )
    if stored.node and wanted and stored != wanted:
        raise BrokerRefused(
            f"{folder} belongs to {stored}, but this node is {wanted}: give --node and --data of "
            f"the same member. If the folder is a copy, start {wanted.node} with {_EMPTY}"
        )


def note_alone(folder: Path) -> None:
    """Warn of an unmarked store with a cluster's files, and keep it from joining again.

    It is not refused, because it may have run alone before stores were marked."""
    if _has_cluster_files(folder):
        note = (
            "this store was a cluster member's, and now runs alone, without some of its streams. "
            "If its fleet still runs, this is a second company, whose work the fleet never gets: "
            f"stop it, and start the member with --node and {_EMPTY}"
        )
        log.warning("broker_member_runs_alone", folder=str(folder), note=note)
        write(folder, StoreOwner(ran_alone=True))


def write(folder: Path, owner: StoreOwner) -> None:
    """Store the owner in the folder, unless it is there already. Raises OSError."""
    if _read(folder) != owner:
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        with disk.replacing(folder / OWNER_FILE) as file:
            file.write(msgspec.json.encode(owner))


def has_streams(folder: Path) -> bool:
    return any(folder.glob("jetstream/$G/streams/*"))


def _has_cluster_files(folder: Path) -> bool:
    return (folder / "jetstream" / "$SYS" / "_js_").is_dir()


def _read(folder: Path) -> StoreOwner | None:
    """Return the store's owner: None without one, and an owner without names if it is damaged."""
    try:
        return msgspec.json.decode((folder / OWNER_FILE).read_bytes(), type=StoreOwner)
    except FileNotFoundError, NotADirectoryError:
        return None
    except msgspec.DecodeError, UnicodeDecodeError:
        return StoreOwner()
