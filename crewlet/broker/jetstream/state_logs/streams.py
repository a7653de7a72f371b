"""The configuration of a state log's stream, and what makes an existing stream unfit. No I/O."""

from collections.abc import Mapping
from typing import Any, Final

from crewlet.broker.jetstream.streams import Config
from crewlet.broker.logs import LogRefused, LogSpec, LogState

IDENTITY_KEY: Final = "crewlet_identity"
NO_IDENTITY: Final = "none"
"""The identity of a stream that an operator created by hand."""

HEADER_BYTES: Final = 1024
"""JetStream counts the headers into `max_msg_size`: the message id and the expected sequence."""

LEAST_BYTES: Final = 8 * 2**20
LEAST_RECORDS: Final = 8

_LIMITS_THAT_MUST_MATCH: Final = ("max_age", "max_msgs", "max_msgs_per_subject")
_MUST_MATCH: Final = ("subjects", "retention", "storage", "discard")
_MUST_BE_OFF: Final = ("no_ack", "allow_rollup_hdrs", "allow_msg_ttl")


def log_config(base: Config, spec: LogSpec, max_bytes: int, identity: str) -> Config:
    """Return the stream's configuration: a full log refuses new records, and drops none.

    `base` is the deployment's configuration of a stream without limits.
    """
    return base | {
        "discard": "new",
        "max_bytes": max_bytes,
        "max_msg_size": spec.max_record_bytes + HEADER_BYTES,
        "deny_delete": True,
        "allow_direct": False,
        "metadata": {IDENTITY_KEY: identity},
        **({"max_msgs_per_subject": 1} if spec.compacted else {}),
    }


def capacities(spec: LogSpec, limit: int) -> list[int]:
    """The values of `max_bytes` to try for a new log, largest first. A `limit` of 0 is none.

    A server reserves `max_bytes`. If it lacks the room, it does not say how much it has, so the
    client tries smaller values.
    """
    least = min(spec.max_bytes, max(LEAST_BYTES, LEAST_RECORDS * spec.max_record_bytes))
    sizes = [max(least, min(spec.max_bytes, limit or spec.max_bytes))]
    while sizes[-1] > least:
        sizes.append(max(least, sizes[-1] // 4))
    return sizes


def check_config(wanted: Config, present: Config) -> None:
    """Raise LogRefused if the stream could drop or lose an acknowledged record.

    A sealed stream passes: its records can still be followed."""
    unfit = [
        *(field for field in _MUST_MATCH if present.get(field) != wanted[field]),
        *(
            field
            for field in _LIMITS_THAT_MUST_MATCH
            if _limit(present, field) != _limit(wanted, field)
        ),
        *(field for field in _MUST_BE_OFF if present.get(field)),
    ]
    if present.get("num_replicas", 1) < wanted["num_replicas"]:
        unfit.append("num_replicas")
    if present.get("persist_mode") == "async":
        unfit.append("persist_mode")
    if unfit:
        field = unfit[0]
        raise LogRefused(
            f"the stream {wanted['name']} has {field} {present.get(field)!r}, and a state log "
            f"needs {wanted.get(field, 'the default')!r}: correct the stream or the node's settings"
        )


def _limit(config: Config, field: str) -> int:
    """JetStream writes no limit as 0 or as -1."""
    return max(0, int(config.get(field, 0)))


def state_of(info: Mapping[str, Any]) -> LogState:
    """Read a stream's info. A stream without `max_bytes` gets the largest number."""
    state = info["state"]
    config = info["config"]
    return LogState(
        first=state["first_seq"] if state["messages"] else state["last_seq"] + 1,
        last=state["last_seq"],
        bytes=state["bytes"],
        max_bytes=config["max_bytes"] if config["max_bytes"] > 0 else 2**63 - 1,
        identity=(config.get("metadata") or {}).get(IDENTITY_KEY, NO_IDENTITY),
    )
