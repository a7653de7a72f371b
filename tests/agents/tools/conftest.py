import pytest

from crewlet.agents.tools import pool


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch):
    monkeypatch.setattr(pool, "SWEEP_EVERY_S", 0.02)
    monkeypatch.setattr(pool, "SLOW_START_S", 600)
    monkeypatch.setattr("crewlet.agents.tools.stdio.GRACE_S", 0.2)
    monkeypatch.setenv("no_proxy", "*")
