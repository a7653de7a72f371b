"""Keeps this folder out of a plain run of pytest; `python -m tests.real` names its files."""

import socket

import pytest

from tests.features.landing.forge.rig import SMALL_PAGE

collect_ignore_glob = ["test_*.py"]


def pytest_itemcollected(item):
    item.add_marker(pytest.mark.real)


@pytest.fixture(params=[0, SMALL_PAGE], ids=["whole", "paged"])
def page(request):
    """For `on_gitea`: the lists as Gitea 1.25 gives them, and as later versions do."""
    return request.param


@pytest.fixture(scope="session", autouse=True)
def _no_network():
    """Some of the parts call their makers at the start."""
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        pytest.exit("run these tests without a network: python -m tests.real FILE", returncode=2)
