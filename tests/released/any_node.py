"""Calls a verb on a node of this code or of any release."""

from functools import partial
from unittest import mock

from actors.admin import AdminClient, CallFailed
from actors.admin.other_protocol import OTHER_PROTOCOL
from actors.protocol_version import PROTOCOL
from crewlet import Client

FIRST_STATED = 4
"""The requests of earlier protocols state none."""


class _ReleasedClient(AdminClient):
    def __init__(self, *args, protocol, **named):
        super().__init__(*args, **named)
        self._stated = b'"protocol":%d,' % protocol if protocol >= FIRST_STATED else b""

    def _request(self, verb, args):
        return super()._request(verb, args).replace(b'"protocol":%d,' % PROTOCOL, self._stated, 1)

    def ask(self, verb, args, within_s):
        """Not each release keeps a connection."""
        return self.call(verb, args, within_s=within_s)


def released_client(data, protocol=FIRST_STATED - 1):
    """Today's `Client`, for the socket of a release."""
    kept = partial(_ReleasedClient, protocol=protocol)
    with mock.patch("crewlet.client.over_socket.KeptClient", kept):
        client = Client(data)
    client._targets[0].transport.is_socket = False  # not each release has the verb `request`
    return client


def call(data, verb, args=None):
    for protocol in range(PROTOCOL, FIRST_STATED - 1, -1):
        try:
            return list(_ReleasedClient(data, protocol=protocol).call(verb, args))
        except CallFailed as failed:
            is_unknown = "unknown field `protocol`" in failed.failure.message
            if failed.failure.code != OTHER_PROTOCOL and not is_unknown:
                raise
    return list(_ReleasedClient(data, protocol=FIRST_STATED - 1).call(verb, args))
