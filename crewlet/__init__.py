"""crewlet: a durable runtime for companies of AI agents.

The exported names are imported on first use, so that the command line can install its signal
handlers before it loads the broker client.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

from crewlet.compat import ALIASES as _ALIASES
from crewlet.version import __version__

if TYPE_CHECKING:
    from crewlet.company import Company, NodeSettings, load_company
    from crewlet.errors import TurnStopped
    from crewlet.node import Node
    from crewlet.turn import (
        Abandon,
        Ack,
        Answered,
        Defer,
        Misconfigured,
        Nak,
        Outcome,
        Suspend,
        Turn,
        TurnEvent,
        Unavailable,
    )

_MODULE_OF = {
    "Abandon": "crewlet.turn",
    "Ack": "crewlet.turn",
    "Answered": "crewlet.turn",
    "Company": "crewlet.company",
    "Defer": "crewlet.turn",
    "Misconfigured": "crewlet.turn",
    "Nak": "crewlet.turn",
    "Node": "crewlet.node",
    "NodeSettings": "crewlet.company",
    "Outcome": "crewlet.turn",
    "Suspend": "crewlet.turn",
    "Turn": "crewlet.turn",
    "TurnEvent": "crewlet.turn",
    "TurnStopped": "crewlet.errors",
    "Unavailable": "crewlet.turn",
    "load_company": "crewlet.company",
}

__all__ = [
    "Abandon",
    "Ack",
    "Answered",
    "Company",
    "Defer",
    "Misconfigured",
    "Nak",
    "Node",
    "NodeSettings",
    "Outcome",
    "Suspend",
    "Turn",
    "TurnEvent",
    "TurnStopped",
    "Unavailable",
    "__version__",
    "load_company",
]


def __getattr__(name: str) -> Any:
    if name not in _MODULE_OF:
        raise AttributeError(f"module 'crewlet' has no attribute {name!r}")
    return getattr(import_module(_MODULE_OF[name]), name)


_ALIASES.install(__name__)
