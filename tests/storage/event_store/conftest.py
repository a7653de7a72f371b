"""The store's time limits are real seconds, so the quick tests run without them."""

import pytest

from crewlet.storage.event_store import store


@pytest.fixture(autouse=True)
def _no_time_limits(request, monkeypatch):
    if request.node.get_closest_marker("long") is None:
        lift_time_limits(monkeypatch)


def lift_time_limits(monkeypatch):
    """A read waits for the writer and is never cut short, and a stop waits for all writes."""
    for name in ("READ_S", "CATCH_UP_S", "STOP_S"):
        monkeypatch.setattr(store, name, 100.0)
