import pytest

from tests.features.work.tracker.board import Board


@pytest.fixture
def board():
    return Board()
