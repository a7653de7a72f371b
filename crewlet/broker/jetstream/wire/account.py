"""Reads the JetStream limits of a NATS account and of its server.

An external server may limit what crewlet can create. Most limits are in the account's info. Two
appear only in the text of the error with which the server refuses a stream or a consumer.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct

from crewlet.errors import BrokerRefused

_DUPLICATE_LIMIT: Final = re.compile(r"duplicates window .* server limit of (\S+)")
_ACK_LIMIT: Final = re.compile(r"max ack pending exceeds system limit of (\d+)")

_DURATION: Final = re.compile(r"([0-9.]+)(ms|h|m|s)")
_UNIT_S: Final = {"h": 3600.0, "m": 60.0, "s": 1.0, "ms": 0.001}


class Account(Struct, frozen=True):
    """What `$JS.API.INFO` says of the account. A limit of 0 is no limit."""

    streams: int = 0
    max_streams: int = 0
    max_consumers: int = 0
    max_ack_pending: int = 0
    max_bytes_required: bool = False
    max_storage: int = 0
    max_stream_bytes: int = 0

    @property
    def log_bytes(self) -> int:
        """The largest size for a new state log, or 0 if the account sets no limit.

        A log gets at most an eighth of the storage, so that a full one leaves room for mailboxes.
        """
        return min(filter(None, (self.max_storage // 8, self.max_stream_bytes)), default=0)

    def check_room(self, missing: int) -> None:
        """Raise BrokerRefused unless the account lets `missing` more streams be created."""
        if missing and self.max_bytes_required:
            raise BrokerRefused(
                "the account requires max_bytes on every stream, and a mailbox with a size limit "
                "would drop messages: turn max_bytes_required off; the account's max_file still "
                "limits the storage"
            )
        if missing and 0 < self.max_streams < self.streams + missing:
            raise BrokerRefused(
                f"the account allows {self.max_streams} streams and has {self.streams}, and "
                f"crewlet needs {missing} more: raise its max_streams to at least "
                f"{self.streams + missing}"
            )


def read_account(info: Mapping[str, Any], replicas: int) -> Account:
    """Read the account's limits. If it has tiers, take those for this number of replicas."""
    tier = (info.get("tiers") or {}).get(f"R{replicas}", info)
    limits = tier.get("limits") or {}
    return Account(
        streams=tier.get("streams", 0),
        max_streams=max(0, limits.get("max_streams", 0)),
        max_consumers=max(0, limits.get("max_consumers", 0)),
        max_ack_pending=max(0, limits.get("max_ack_pending", 0)),
        max_bytes_required=bool(limits.get("max_bytes_required")),
        # Without tiers, every replica counts against the account's storage.
        max_storage=max(0, limits.get("max_storage", 0)) // (replicas if tier is info else 1),
        max_stream_bytes=max(0, limits.get("storage_max_stream_bytes", 0)),
    )


def duplicate_limit_s(refusal: Exception) -> float | None:
    """The server's longest duplicate window, if the text of `refusal` names it."""
    matched = _DUPLICATE_LIMIT.search(str(refusal))
    if matched is None:
        return None
    return sum(float(number) * _UNIT_S[unit] for number, unit in _DURATION.findall(matched[1]))


def ack_limit(refusal: Exception) -> int | None:
    """The server's largest `max_ack_pending`, if the text of `refusal` names it."""
    matched = _ACK_LIMIT.search(str(refusal))
    return None if matched is None else int(matched[1])
