"""What works in the user's checkout works in the node's."""

import asyncio

import pytest

from crewlet.agents.workspaces.clone import BareClone
from crewlet.errors import SeatBlocked
from tests.agents.workspaces.conftest import needs_bwrap, person, sh
from tests.agents.workspaces.test_checkouts import Machine
from tests.agents.workspaces.test_following import LOCAL, change, with_submodules
from tests.agents.workspaces.test_model_seat import Seat
from tests.agents.workspaces.test_reported_work import EDIT, PUSH, lines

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


@needs_bwrap
@pytest.mark.parametrize("check", ["cat vendor/lib/README", "true"])
@pytest.mark.certifies(1022)
def test_a_verdict_names_a_missing_submodule(tmp_path, origin, site, check):
    app = users_clone(origin, site, options="")
    keys = {"repo": str(app), "network": [], "check": check, "check_retries": 0}
    (verdict,) = lines(Seat(tmp_path, EDIT, PUSH, **keys))
    assert "The submodule vendor/lib was not updated" in verdict
    assert "git submodule update --init" in verdict


@pytest.mark.parametrize("kind", ["blob:none", "tree:0", "blob:limit=1"])
def test_a_partial_clone_is_named_with_a_command_that_helps(tmp_path, origin, kind):
    person(origin, f"{change('README')}; git push -q")
    sh(origin, "git config uploadpack.allowFilter true")
    sh(tmp_path, f"git clone -q --filter={kind} file://{origin} app")
    node = Machine(tmp_path / "1", tmp_path / "app")
    with pytest.raises(SeatBlocked, match="is a partial clone") as caught:
        node.work("true")
    sh(tmp_path / "app", caught.value.fix.split("`")[1])
    assert node.work("cat README") == "new"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-be"])
def test_instructions_are_decoded_like_other_files(origin, encoding):
    (origin.parent / "AGENTS.md").write_bytes("\ufeffPrüfe alles.\r\n".encode(encoding))
    person(origin, "cp ../AGENTS.md .; git add .; git commit -qm Add; git push -q")
    text = asyncio.run(BareClone(origin).text("trunk", "AGENTS.md"))
    assert text == "Prüfe alles." if encoding == "utf-8" else "must be saved as UTF-8" in text


def test_instructions_in_another_encoding_say_that_they_are_garbled(origin):
    (origin.parent / "AGENTS.md").write_bytes("Prüfe alles.\n".encode("cp1252"))
    person(origin, "cp ../AGENTS.md .; git add .; git commit -qm Add; git push -q")
    text = asyncio.run(BareClone(origin).text("trunk", "AGENTS.md"))
    assert "must be saved as UTF-8" in text.splitlines()[0] and "fe alles." in text


@pytest.mark.quick
def test_a_node_without_a_clone_finds_the_default_branch(origin):
    """A seat that has moved to this node watches its base before any turn has made the clone."""
    clone = BareClone(origin.parent / "clones/new.git")
    assert asyncio.run(clone.default_branch(str(origin), {}, ask=False)) == "trunk"
