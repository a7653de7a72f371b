"""Faults of usage and of search by meaning."""

from crewlet.agents.ports import Amount, Reservation
from crewlet.features.knowledge.vectors.matrix import Record
from crewlet.features.spending.budgets.reservations import Budgets
from crewlet.features.spending.usage.days import Calendar
from tests.mutants.mutant import Patches, Tier

TIER = Tier("derived")

USAGE = "tests/features/derived/test_usage.py::test_"
VECTORS = "tests/features/derived/test_vectors.py::test_"


@TIER.fault(f"{USAGE}days_are_the_companys_and_a_new_zone_counts_no_event_twice", lines=[670])
def counted_days_follow_the_zone(patch: Patches) -> None:
    """After a change of the time zone, an event is counted in its old day and in its new one."""
    patch.set(Calendar, "fix", lambda self, day: None)


@TIER.fault(f"{VECTORS}three_nodes_embed_each_window_once_and_rank_alike", lines=[671])
def an_edit_embeds_the_whole_page(patch: Patches) -> None:
    """The vectors of unchanged windows are not used again."""
    patch.set(Record, "vectors", lambda self: {})


@TIER.fault(f"{VECTORS}an_endpoint_stops_at_the_budget_and_shows_in_usage", lines=[672])
def embeddings_are_free(patch: Patches) -> None:
    """An endpoint is called without a reservation."""

    async def unreserved(self, *, tokens, usd, model, within_s, quote=None):
        return Reservation("", Amount())

    patch.set(Budgets, "reserve_for_company", unreserved)
