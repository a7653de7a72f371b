import pytest

from tests.domains.pages.wiki import Wiki


@pytest.fixture
def wiki():
    return Wiki()
