"""Calls a verb on a node of this code or of any release."""

from unittest import mock

from actors.admin import AdminClient, CallFailed
from actors.admin.upgrade import OTHER_PROTOCOL
from actors.protocol_version import PROTOCOL
from crewlet import Client


class _ReleasedClient(AdminClient):
    def _request(self, verb, args):
        return super()._request(verb, args).replace(b'"protocol":%d,' % PROTOCOL, b"", 1)

    def ask(self, verb, args, within_s):
        """No release keeps a connection."""
        return self.call(verb, args, within_s=within_s)


def released_client(data):
    """Today's `Client`, for the socket of a release."""
    with mock.patch("crewlet.client.over_socket.KeptClient", _ReleasedClient):
        client = Client(data)
    client._targets[0].transport.is_socket = False  # no release has the verb `request`
    return client


def call(data, verb, args=None):
    try:
        return list(AdminClient(data).call(verb, args))
    except CallFailed as failed:
        if failed.failure.code != OTHER_PROTOCOL:
            raise
    return list(_ReleasedClient(data).call(verb, args))
