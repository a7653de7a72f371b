"""A fault of the live stream: a slow client's queue grows without a limit."""

from crewlet.web.live import tabs
from tests.mutants.mutant import Patches, Tier

TIER = Tier("live")

SLOW = "tests/web/live/test_stream.py::test_a_slow_tab_delays_no_other_and_is_told_what_it_missed"


@TIER.fault(SLOW, lines=(212,))
def a_slow_tab_keeps_every_frame(patch: Patches) -> None:
    """A client that does not read has all its frames queued, and gets no fresh snapshot."""
    patch.set(tabs, "MAX_FRAMES", 10**9)
