"""Calls a seat from any process, through the socket or the HTTP API of any node."""

from crewlet.client.call import Sent
from crewlet.client.clients import AsyncClient, Client

__all__ = ["AsyncClient", "Client", "Sent"]
