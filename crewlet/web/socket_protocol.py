"""uvicorn's WebSocket protocol, with a bound on how long a closed connection can linger."""

from typing import Final

from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

LINGER_S: Final = 2.0


class BoundedSocketProtocol(WebSocketsSansIOProtocol):
    """A transport closes only once its buffer is sent, so a client that never reads would keep
    its connection for ever."""

    async def run_asgi(self) -> None:
        await super().run_asgi()
        if self.transport.get_write_buffer_size():
            self.loop.call_later(LINGER_S, self.transport.abort)
