"""Faults of a leaf, and of clients whose server accepts leaves."""

from crewlet.broker.jetstream.pull import Pull
from crewlet.broker.server import leaf_monitor as leaf_link
from crewlet.broker.server.leaf_monitor import LinkStatus
from tests.mutants.mutant import Patches, Tier

TIER = Tier("leaf")


@TIER.fault(
    "tests/testing/conformance/test_leaf_real.py::test_case[a_recalled_fetch_ends_at_once_and_strands_nothing]",
    lines=(10, 35),
)
def young_pull_is_ended_early(patch: Patches) -> None:
    """A pull is ended while its server still delivers to it, so those messages are stranded."""

    async def at_once(pull: Pull) -> None:
        return None

    patch.set(Pull, "_grown", at_once)


@TIER.fault(
    "tests/broker/test_leaf.py::test_a_leaf_treats_a_killed_member_as_a_lost_connection",
    lines=(10,),
)
def broken_link_is_not_noticed(patch: Patches) -> None:
    """The client does not notice that its leaf has lost the link to the members."""

    def nothing(lines: str) -> LinkStatus:
        return LinkStatus(False, "")

    patch.set(leaf_link, "news", nothing)
