"""Faults of a leaf, and of clients whose server accepts leaves."""

from crewlet.broker.server import leaf_monitor as leaf_link
from crewlet.broker.server.leaf_monitor import LinkStatus
from tests.mutants.mutant import Patches, Tier

TIER = Tier("leaf")


@TIER.fault(
    "tests/broker/test_leaf.py::test_a_leaf_treats_a_killed_member_as_a_lost_connection",
    lines=(10,),
)
def broken_link_is_not_noticed(patch: Patches) -> None:
    """The client does not notice that its leaf has lost the link to the members."""

    def nothing(lines: str) -> LinkStatus:
        return LinkStatus(False, "")

    patch.set(leaf_link, "news", nothing)
