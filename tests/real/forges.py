"""The fixture `forge`, with which a test runs on the real Gitea and on GitHub's double.

On Gitea it runs twice: the second time, the relay pages each list as later versions do.

from tests.real.forges import forge, gitea, gitea_server, github
"""

import pytest

from tests.features.landing.forge import description
from tests.features.landing.forge.rig import SMALL_PAGE, on_gitea, on_github
from tests.real.gitea import gitea, gitea_server

__all__ = ["forge", "gitea", "gitea_server", "github"]


@pytest.fixture
def github(tmp_path):
    description.description()
    with on_github(tmp_path) as rig:
        yield rig
    for exchange in rig.server.exchanges:
        description.check(*exchange)


@pytest.fixture(params=["github", "gitea", "paged"])
def forge(request, tmp_path):
    if request.param == "github":
        yield request.getfixturevalue("github")
        return
    page = SMALL_PAGE if request.param == "paged" else 0
    with on_gitea(tmp_path, request.getfixturevalue("gitea"), page) as rig:
        yield rig
