"""What `init` writes and says about a repository, and what `doctor` then runs."""

import json
from pathlib import Path

import pytest

from crewlet.company.hosts import Hosts
from tests.agents.workspaces.conftest import needs_bwrap
from tests.cli.test_start import KEY, company, crewlet, git, plain_machine  # noqa: F401 - fixtures
from tests.doubles import Vendor

# ruff: noqa: F811

pytestmark = pytest.mark.real

INIT = ("init", "-y", "--handler=agent", "--repo=app")
MAKEFILE = "test:\n\t@echo 7 tests ran\n"


@pytest.fixture(autouse=True)
def key(plain_machine, monkeypatch):
    monkeypatch.setenv("ANTHROPIC_API_KEY", KEY)


def commit(files, branch="main", encoding="utf-8"):
    git("init", "-q", "app")
    git("-C", "app", "checkout", "-qB", branch)
    for name, text in files.items():
        Path("app", name).parent.mkdir(parents=True, exist_ok=True)
        Path("app", name).write_text(text, encoding=encoding)
    git("-C", "app", "add", ".")
    git("-C", "app", "commit", "-qm", "Change")


def examined(crewlet, init=INIT):
    """The rows of `doctor` after `init`."""
    with Vendor("OK").serving() as vendor:
        crewlet(*init, "--base-url", vendor.url)
        return {row["check"]: row for row in json.loads(crewlet("doctor", "-o", "json")[1])}


@pytest.mark.certifies(1020)
def test_init_prints_the_keys_that_it_writes(crewlet):
    commit({"go.mod": "", "web/package.json": '{"scripts": {"test": "playwright test"}}'})
    _, out, _ = crewlet(*INIT)
    keys = '  base: main\n  setup: go mod download\n  check: go test ./...\n  tests: ["*_test.go"]'
    assert keys in out
    assert keys in Path("company.yaml").read_text()
    assert "Left out: `(cd web && npm test)`, which needs a browser" in out
    assert "The check has only the tests. Add what your CI demands" in out


def test_init_says_which_python_the_check_runs(crewlet):
    commit({"test_a.py": "def test_a(): pass"})
    _, out, _ = crewlet(*INIT)
    assert "check: python -m pytest" in out
    assert ".venv/bin comes first on the PATH" in out


@pytest.mark.parametrize(("first", "base"), [("master", "master"), ("v1", "experiment")])
def test_the_base_is_the_main_branch_and_the_commands_come_from_it(crewlet, first, base):
    commit({"go.mod": ""}, first)
    commit({"Cargo.toml": ""}, "experiment")
    crewlet(*INIT)
    spec = company().workspaces["dev"]
    assert spec.base == base
    assert ("cargo" in spec.check) == (base == "experiment")


def test_a_manifest_in_utf_16_is_named(crewlet):
    commit({"manage.py": "", "test_a.py": "", "requirements.txt": "pytest"}, encoding="utf-16")
    _, out, err = crewlet(*INIT)
    assert "requirements.txt, which cannot be read: it has a NUL character" in out + err


@pytest.mark.certifies(1020)
@pytest.mark.parametrize("output", ["table", "json"])
def test_init_says_that_it_found_no_check(crewlet, output):
    commit({"package.json": '{\n// why\n"scripts": {"test": "jest"}}'})
    _, out, err = crewlet(*INIT, "-o", output)
    assert "package.json, which cannot be read" in out + err
    assert "There is no check, so no work will be tested or merged." in out + err


def test_init_says_that_a_new_repository_is_not_checked_yet(crewlet):
    assert '"not checked"' in crewlet("init", "--repo=new")[1]


@needs_bwrap
@pytest.mark.certifies(1021)
def test_doctor_shows_the_end_of_a_check_that_a_folder_cannot_turn_off(crewlet):
    commit({"Makefile": MAKEFILE, "test/data": ""})
    assert examined(crewlet)["check of dev"]["detail"].endswith("passes on main\n7 tests ran")


@needs_bwrap
@pytest.mark.certifies(1021)
def test_doctor_warns_of_a_missing_check(crewlet):
    commit({"README": ""})
    assert examined(crewlet)["check of dev"]["state"] == "warning"


@needs_bwrap
@pytest.mark.certifies(1021)
def test_doctor_warns_of_a_check_that_tests_nothing(crewlet):
    row = examined(crewlet, ("init", "--handler=agent", "--repo=new"))["check of dev"]
    assert row["state"] == "warning"
    assert row["detail"].endswith("tests nothing on main: there is no Makefile")


@pytest.mark.parametrize(
    ("file", "host"),
    [
        ("go.mod", "storage.googleapis.com"),
        ("gradlew", "services.gradle.org"),
        ("gradlew", "plugins-artifacts.gradle.org"),
        ("api/gradlew", "release-assets.githubusercontent.com"),
        (".yarnrc.yml", "repo.yarnpkg.com"),
    ],
)
def test_the_network_has_the_hosts_of_the_proposed_commands(crewlet, file, host):
    commit({file: ""})
    crewlet(*INIT)
    assert Hosts(company().workspaces["dev"].hosts).lists(host, 443)


def test_doctor_names_a_mirror_that_the_sandbox_does_not_use(crewlet):
    commit({"README": ""})
    crewlet(*INIT)
    (Path.home() / ".npmrc").write_text("registry=https://npm.test/")
    assert "the sandbox does not use https://npm.test/" in crewlet("doctor", "--offline")[1]


@needs_bwrap
def test_doctor_blames_a_missing_submodule_and_not_the_base(crewlet):
    modules = '[submodule "data"]\npath = data\nurl = ../gone\n'
    commit({"Makefile": "test:\n\tcat data/cases\n", ".gitmodules": modules})
    git("-C", "app", "update-index", "--add", "--cacheinfo", f"160000,{'a' * 40},data")
    git("-C", "app", "commit", "-qm", "Add")
    row = examined(crewlet)["check of dev"]
    assert row["state"] == "failed"
    assert "The submodule data was not updated" in row["detail"]
    assert "mend" not in row["fix"]


def test_init_without_options_says_that_it_ignores_the_repository(crewlet):
    commit({"go.mod": ""})
    assert "that needs `init --repo .`" in crewlet("init", "app", "-y")[2]


def test_init_lets_the_sandbox_use_the_users_mirror(crewlet):
    commit({"package.json": "{}"})
    (Path.home() / ".npmrc").write_text("registry=https://ada:sesame@npm.test/")
    assert "see no password: https://npm.test/\n" in crewlet(*INIT)[1]
    assert company().workspaces["dev"].network == ("registries", "mirrors")


@pytest.mark.certifies(3204)
def test_init_and_doctor_propose_the_mirror_of_the_repository(crewlet):
    commit({"package.json": "{}", ".npmrc": "registry=https://npm.test:8443/"})
    assert '.npmrc names a package mirror. To use it, add "npm.test:8443"' in crewlet(*INIT)[1]
    assert company().workspaces["dev"].hosts == ("registries",)
    assert 'add "npm.test:8443"' in crewlet("doctor", "--offline")[1]


def test_init_writes_no_key_that_is_the_default(crewlet):
    commit({"Makefile": MAKEFILE})
    crewlet(*INIT)
    assert company().workspaces["dev"].sandbox_keys == []
    assert "review" not in company().source_text and company().reviews_lessons("dev")


def test_init_on_macos_opens_loopback_and_writes_no_limit(crewlet, monkeypatch):
    commit({"Makefile": MAKEFILE})
    monkeypatch.setattr("actors.syscalls.MACOS", True)
    _, out, _ = crewlet(*INIT)
    spec = company().workspaces["dev"]
    assert (spec.memory_mb, spec.processes) == (0, 0)
    assert "loopback" in spec.network
    assert "other servers on this Mac" in out
