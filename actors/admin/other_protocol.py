"""The failures of a call between a client and a node of different protocols."""

from typing import Final

from msgspec.structs import replace

from actors.admin.protocol import Failure
from actors.protocol_version import PROTOCOL

OTHER_PROTOCOL: Final = "other_protocol"


def refusal_of_client(protocol: int) -> Failure:
    """Return the failure for a client that speaks another protocol."""
    age = "an earlier" if protocol < PROTOCOL else "a later"
    return Failure(
        OTHER_PROTOCOL,
        f"the node speaks protocol {PROTOCOL}, and this client is of {age} version of crewlet: "
        "install the node's version for the client, or restart the node with the client's",
        exit=3,
    )


def with_remedy(failure: Failure, pid: int) -> Failure:
    """Add to the refusal of a node of another protocol how to stop its process `pid`."""
    if failure.code != OTHER_PROTOCOL:
        return failure
    stop = f"SIGTERM (`kill {pid or 'PID'}`) drains the node"
    return replace(failure, message=f"{failure.message}; {stop}")
