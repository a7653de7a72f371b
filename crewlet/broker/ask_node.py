"""Sends one request to one other node, and says why if no reply arrives.

The reason matters to the caller. If no node listens, the request has certainly not run. After a
time-out it may have, so only a request that is safe to repeat may be sent again.
"""

import asyncio
from collections.abc import Sequence
from typing import Literal, Protocol

from actors.ports import BrokerError

type Silence = Literal["not_connected", "nobody_listens", "broker_failed", "timed_out"]


class RequestBroker(Protocol):
    """What `ask_node` needs of a `CompanyBroker`."""

    @property
    def connected(self) -> bool: ...

    async def ask(
        self, subject: str, body: bytes, *, wanted: int, within_s: float
    ) -> Sequence[bytes]: ...


class NoReply(Exception):
    """No reply has arrived. The message says why in a few words, such as `no answer within 5 s`."""

    def __init__(self, reason: Silence, message: str) -> None:
        super().__init__(message)
        self.reason = reason

    @property
    def may_have_run(self) -> bool:
        """False only if the request has certainly not reached the node."""
        return self.reason not in ("not_connected", "nobody_listens")


async def ask_node(broker: RequestBroker, subject: str, body: bytes, within_s: float) -> bytes:
    """Send the request once, and return the reply. Raises NoReply."""
    if not broker.connected:
        raise NoReply("not_connected", "there is no connection to the broker")
    now = asyncio.get_running_loop().time
    began = now()
    try:
        replies = await broker.ask(subject, body, wanted=1, within_s=within_s)
    except BrokerError as error:
        raise NoReply("broker_failed", str(error)) from error
    if replies:
        return replies[0]
    # `ask` returns early without a reply only if the broker says that no node listens.
    if now() - began < within_s / 2:
        raise NoReply("nobody_listens", "it is not running")
    raise NoReply("timed_out", f"no answer within {within_s:.0f} s")
