"""How often the node reads a forge."""

from typing import Final

READ_S: Final = 60.0

QUIET_AFTER_S: Final = 3600.0
QUIET_READ_S: Final = 300.0
"""A pull request that has not changed for QUIET_AFTER_S is read this often."""

MIN_READ_GAP_S: Final = 5.0
"""The least time between two reads, however many webhooks arrive."""

SEARCH_AFTER_S: Final = 120.0
"""A request to open a pull request whose outcome is unknown may still arrive for this long."""

FIRST_SWEEP_S: Final = 600.0
SWEEP_S: Final = 86_400.0
"""After a start, and then at this interval, the links of ended items are erased."""
