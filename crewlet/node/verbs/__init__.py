"""The verbs (admin commands) that a node answers on its socket and for other nodes."""

from crewlet.framework.failures import explained
from crewlet.node.verbs.dispatcher import VerbDispatcher
from crewlet.node.verbs.server import AdminServer, operations_of

__all__ = ["AdminServer", "VerbDispatcher", "explained", "operations_of"]
