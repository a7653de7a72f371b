"""nats-py's protocol parser, which also tells when a large message is arriving."""

from typing import Any, Final

from nats.protocol.parser import AWAITING_MSG_PAYLOAD, Parser

LARGE_BYTES: Final = 256 * 1024
"""A frame of this size can hold up the rest of a slow connection."""


class CountingParser(Parser):
    """Replaces a client's parser before the client connects."""

    def __init__(self, client: Any) -> None:
        super().__init__(client)
        self.large_reads = 0
        """Number of socket reads that brought a part of a large frame."""

    async def parse(self, data: bytes = b"") -> None:
        if self.state == AWAITING_MSG_PAYLOAD and self.needed >= LARGE_BYTES:
            self.large_reads += 1
        await super().parse(data)
