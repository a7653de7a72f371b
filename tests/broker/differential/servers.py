"""The server for the scripts. It can be killed and restarted on the same port."""

from tests.testing.conformance.server import NatsServer


class MortalServer(NatsServer):
    """A server that can be killed."""

    def kill(self) -> None:
        """Kill the server without letting it write anything more."""
        child, self._child = self._child, None
        assert child is not None
        child.kill()
        child.wait()
