import pytest

from tests.features.knowledge.pages.wiki import Wiki


@pytest.fixture
def wiki():
    return Wiki()
