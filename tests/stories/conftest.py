import pytest

from tests.checks import shop


@pytest.fixture(autouse=True)
def _short_polls(monkeypatch):
    monkeypatch.setattr(shop, "POLL_S", 0.08)
