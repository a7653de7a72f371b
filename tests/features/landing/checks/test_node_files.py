"""A node whose own files are in the repository that its agent works on."""

from functools import partial

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import running, work

pytestmark = [pytest.mark.real, needs_bwrap]


@pytest.mark.certifies(1005)
@pytest.mark.parametrize("name", ["company.yaml", "node.yaml"])
def test_a_change_of_the_nodes_own_file_waits_whatever_protect_says(name):
    start = partial(running, node="debug: false") if name == "node.yaml" else embedded
    with start({"own": {"merge": "auto", "repo": ".", "check": "true", "protect": []}}) as shop:
        commit = "git -c user.name=Ada -c user.email=ada@example.org commit -qm Start"
        shop.git(".", f"git init -qb main; git add {name}; {commit}")
        key = shop.file("own", *work(f"echo '# more' >> {name}"))
        assert shop.after(key)["state"] == "review"
        assert f"It changes {name}, so" in shop.branch(key)["check"]["text"]
