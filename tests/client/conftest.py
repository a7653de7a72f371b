import pytest

from crewlet import Client
from tests.client.nodes import OnNewLoops


@pytest.fixture(autouse=True)
def _no_proxy(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")


@pytest.fixture(params=[Client, OnNewLoops])
def kind(request):
    return request.param
