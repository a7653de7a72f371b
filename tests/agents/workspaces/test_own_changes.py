"""A commit has only what the agent changed, whatever the user's settings and `setup` do."""

import pytest

from tests.agents.workspaces.conftest import needs_bwrap, person, sh
from tests.agents.workspaces.git_server import BASIC
from tests.agents.workspaces.test_checkouts import Machine
from tests.agents.workspaces.test_closed_sandbox import Turns
from tests.agents.workspaces.test_following import with_submodules
from tests.agents.workspaces.test_model_seat import Seat

pytestmark = [pytest.mark.real, needs_bwrap]

ADD = ("run", {"command": "touch README; echo a > a.txt"})
PUSH = ("push", {"message": "Add a"})
PUBLISH = "git add -A; git commit -qm more; git push -q"
INSTALL = "mkdir -p node_modules; touch node_modules/x"


@pytest.fixture
def home(tmp_path, origin, monkeypatch):
    (tmp_path / "home/.config/git").mkdir(parents=True)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.delenv("XDG_CONFIG_HOME", raising=False)
    return tmp_path / "home"


def published(origin):
    return sh(origin, "git log --format= --name-only --branches='crewlet/*' ^trunk").split()


@pytest.mark.certifies(980)
@pytest.mark.parametrize(
    "setting",
    [
        "git config --global core.autocrlf true",
        "echo node_modules/ > mine; git config --global core.excludesFile $PWD/mine",
        "echo node_modules/ > .config/git/ignore",
        "echo '* text eol=crlf' > .config/git/attributes",
        "git config -f more core.autocrlf true; git config --global includeIf.gitdir:/.path more",
        "git config --global filter.loud.smudge 'tr a-z A-Z'",
    ],
)
def test_a_personal_setting_changes_no_commit(tmp_path, origin, home, setting):
    person(origin, f"echo 'README filter=loud' > .gitattributes; {PUBLISH}")
    sh(home, setting)
    Seat(tmp_path, ADD, PUSH, setup=INSTALL).work()
    assert published(origin) == ["a.txt"]


@pytest.mark.certifies(980)
def test_a_setting_in_the_environment_changes_no_commit(tmp_path, origin, monkeypatch):
    monkeypatch.setenv("GIT_CONFIG_PARAMETERS", "'core.autocrlf=true'")
    Seat(tmp_path, ADD, PUSH).work()
    assert published(origin) == ["a.txt"]


@pytest.mark.certifies(980)
def test_the_settings_that_reach_a_server_apply(tmp_path, origin, home, site):
    sh(home, f"git config --global url.{site}/origin.insteadOf {site}/alias")
    sh(home, f"git config --global http.extraHeader 'Authorization: {BASIC}'")
    Seat(tmp_path, ADD, PUSH, repo=f"{site}/alias.git").work()
    assert published(origin) == ["a.txt"]


def test_an_lfs_file_that_the_user_excludes_stays_a_pointer(tmp_path, origin, home):
    track = "git lfs install --local; git lfs track '*.bin'"
    person(origin, f"{track}; echo big > big.bin; echo small > small.bin; {PUBLISH}")
    sh(home, "git config --global lfs.fetchexclude big.bin")
    shown = Machine(tmp_path / "1", origin).work("cat small.bin big.bin")
    assert shown.split()[:2] == ["small", "version"]


@pytest.mark.certifies(981)
@pytest.mark.parametrize(
    "setup",
    [
        "echo rewritten >> lock",
        "rm lock",
        "chmod +x lock",
        "echo cache > .gitignore; touch cache",
        "echo rewritten >> lock; touch made; git add .",
        "echo rewritten >> lock; git commit -qam Bump",
    ],
)
def test_what_setup_changes_is_not_pushed(tmp_path, origin, setup):
    person(origin, f"echo one > lock; touch .gitignore; {PUBLISH}")
    Seat(tmp_path, ADD, PUSH, setup=setup).work()
    assert published(origin) == ["a.txt"]


@pytest.mark.certifies(981)
@pytest.mark.parametrize(
    "change",
    ["git checkout -q HEAD~", "touch built; rm README", "cd inner; git commit --allow-empty -qm a"],
)
def test_what_setup_changes_in_a_submodule_is_no_work(tmp_path, origin, change):
    with_submodules(origin)
    setup = f"cd vendor/lib; {change}"
    turns = Turns(tmp_path, "touch a; git status --short", repo="origin.git", setup=setup)
    assert turns.said.splitlines() == ["?? a"]


@pytest.mark.certifies(981)
def test_setup_leaves_the_edits_of_an_earlier_turn(tmp_path, origin):
    keys = {"repo": "origin.git", "per": "seat"}
    Turns(tmp_path, "echo mine > README; mkdir new; echo mine > new/a", **keys)
    setup = "echo lost > README; echo lost > new/a; touch new/built"
    turns = Turns(tmp_path, "cat README new/a; git status --short -uall", setup=setup, **keys)
    assert turns.said.splitlines() == ["mine", "mine", " M README", "?? new/a"]


@pytest.mark.certifies(981)
@pytest.mark.parametrize(("changed", "runs"), [("package.json", 2), ("main.js", 1)])
def test_setup_runs_again_when_the_base_names_other_packages(tmp_path, origin, changed, runs):
    keys = {"repo": "origin.git", "per": "seat", "setup": "echo ran >> installed"}
    Turns(tmp_path, "echo ready", **keys)
    person(origin, f"echo new > {changed}; {PUBLISH}")
    assert Turns(tmp_path, "cat installed", **keys).said.split() == ["ran"] * runs


def test_a_setup_that_cannot_be_repeated_holds_no_seat(tmp_path, origin):
    keys = {"repo": "origin.git", "per": "seat", "setup": "mkdir build"}
    Turns(tmp_path, "echo ready", **keys)
    person(origin, f"echo new > package.json; {PUBLISH}")
    assert "may be out of date" in Turns(tmp_path, "echo $CREWLET_WORKSPACE_NOTES", **keys).said
