import pytest

from tests.domains.tracker.board import Board


@pytest.fixture
def board():
    return Board()
