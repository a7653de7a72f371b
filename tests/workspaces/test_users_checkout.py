"""What works in the user's checkout works in the node's."""

import pytest

from tests.workspaces.conftest import sh
from tests.workspaces.test_checkouts import Machine
from tests.workspaces.test_following import LOCAL, with_submodules

pytestmark = pytest.mark.real


def users_clone(origin, url, options="--recurse-submodules"):
    """Its submodules are at `url`, which only the user's git reaches."""
    with_submodules(origin, url)
    git = f"{LOCAL} -c url.file://{origin.parent}/.insteadOf={url}/" if ":" in url else LOCAL
    sh(origin.parent, f"{git} clone -q {options} {origin} home/app")
    return origin.parent / "home/app"


@pytest.mark.parametrize(
    ("url", "options", "network"),
    [
        ("{site}", "--recurse-submodules", ()),
        ("{site}", "--recurse-submodules --shallow-submodules", ()),
        ("{site}", "--recurse-submodules", None),  # the server wants the user's password
        ("..", "--recurse-submodules", ()),
    ],
)
@pytest.mark.certifies(1022)
def test_submodules_come_from_the_users_checkout(tmp_path, origin, site, url, options, network):
    app = users_clone(origin, url.format(site=site), options)
    (app / "vendor/lib/inner/README").write_text("not committed")
    node = Machine(tmp_path / "1", app, network=network)
    for _ in range(2):
        assert node.work("cat vendor/lib/inner/README; git status --short") == "hello"
        assert "not updated" not in node.notes
