"""Lists every table of the shared store, for code that must miss none, such as a backup.

A table registers itself when its module is imported. A node imports the modules in LAZY only on
first use, so they are imported here.
"""

from collections.abc import Sequence
from importlib import import_module
from typing import Any, Final

from crewlet.broker.coordination.table import TABLES, StoreTable

LAZY: Final = (
    "agents.tools.login_rows",
    "features.knowledge.skills.ageing",
    "features.landing.stalls.survey",
    "features.landing.undo.watch",
    "features.supervision.report.sender",
    "web.api.repeats",
    "web.api.sign_in",
    "web.artifacts.tickets",
)


def all_tables() -> Sequence[StoreTable[Any]]:
    for module in ("node.node", *LAZY):
        import_module(f"crewlet.{module}")
    return TABLES
