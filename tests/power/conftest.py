import pytest

from tests.power.machine import powered


@pytest.fixture
def machine():
    with powered() as machine:
        yield machine
