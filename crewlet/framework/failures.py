"""Turns the error of a verb into the failure that its caller sees."""

from actors.admin import Failure
from actors.ports import BrokerError, NoMailbox, Unavailable
from crewlet.errors import CrewletError, StoreUnavailable


def explained(error: Exception) -> Failure | None:
    """Turn a known error into a failure for the user. Return None for any other: it is a bug."""
    if isinstance(error, StoreUnavailable | Unavailable):
        code = error.code if isinstance(error, StoreUnavailable) else "broker"
        hint = "`crewlet node ls` lists the nodes: a cluster needs most of its members"
        return Failure(code, f"{error}; {hint}", exit=1)
    if isinstance(error, CrewletError):
        exit = 3 if error.code == "node_refused" else 2 if error.blame == "caller" else 1
        return Failure(error.code, str(error), exit=exit)
    if isinstance(error, NoMailbox):
        return Failure("no_mailbox", str(error), exit=1)
    if isinstance(error, BrokerError):
        return Failure("broker", f"the broker request failed: {error}", exit=1)
    if isinstance(error, TimeoutError):
        return Failure("busy", "the node timed out; check the result before you repeat the command")
    return None
