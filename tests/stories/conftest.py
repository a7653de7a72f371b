import pytest

from crewlet.features.landing.checks.background import lander
from tests.features.landing.checks import shop


@pytest.fixture(autouse=True)
def _short_polls(monkeypatch):
    monkeypatch.setattr(shop, "POLL_S", 0.1)
    monkeypatch.setattr(lander, "ROUND_EVERY_S", 0.3)
