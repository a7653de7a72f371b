"""Says what an erasure does to each stream of the broker and each entry of the data folder.

The buckets of the coordination store say it table by table (`StoreTable`). A test fails for a
stream or an entry that a node makes and that is missing here."""

from collections.abc import Mapping
from typing import Final, Literal

type Fate = Literal["erased", "published", "no_text", "by_table", "users_own"]
"""What an erasure does to a stream or a folder.

- `erased`: the conversation is removed from it.
- `published`: it stays, because it has only what agents have published, such as items or pages.
- `no_text`: it stays, because it has no text of a conversation.
- `by_table`: each of its tables declares this for itself.
- `users_own`: it stays, because a user's own programs and commands have written it.
"""

STREAMS: Final[Mapping[str, Fate]] = {
    "CREWLET_AGENT": "erased",
    "CREWLET_DLQ": "erased",
    "CREWLET_EVENTS": "erased",
    "CREWLET_MEMORY": "by_table",
    "KV_crewlet_*": "by_table",
    # Webhooks and a leaf's events only pass through. The event store erases those that come late.
    "CREWLET_NOTIFICATIONS": "no_text",
    "CREWLET_CONFIG": "no_text",
    "CREWLET_IAM_LOG": "no_text",
    "CREWLET_USAGE_LOG": "no_text",
    "CREWLET_TRACKER_LOG": "published",
    "CREWLET_TRACKER_VECTORS": "published",
    "CREWLET_PAGES_LOG": "published",
    "CREWLET_ARTIFACTS_LOG": "published",
    "CREWLET_ARTIFACT_DATA_LOG": "published",
    "CREWLET_BLOBS": "published",
}

DATA_FOLDER: Final[Mapping[str, Fate]] = {
    "record": "erased",
    "workspaces": "erased",
    "programs": "erased",
    "runs": "erased",
    "stream": "erased",
    "state": "published",
    "artifacts-port.txt": "no_text",
    "bases": "no_text",
    "crewlet.sock": "no_text",
    "dashboard-port.txt": "no_text",
    "erasure-index.db": "no_text",
    "erasure-index.db-shm": "no_text",
    "erasure-index.db-wal": "no_text",
    "node.lock": "no_text",
    "tools": "users_own",
    "shell_history": "users_own",
}
