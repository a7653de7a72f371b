"""Honest work and shortcuts under `merge: auto`, on a real node with real test runners."""

import shutil
import sys

import pytest

from crewlet.company.proposals import FIRST_CHECK
from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import work

pytestmark = [pytest.mark.real, needs_bwrap]

PYTHON = {
    "latest.py": "def add(a, b):\n    return a + b\n",
    "tests/sum.txt": "4\n",
    "tests/test_other.py": "def test_other():\n    pass\n",
    "tests/test_add.py": (
        "import pytest\nimport latest\n\ndef test_add():\n"
        "    assert latest.add(2, 2) == int(open('tests/sum.txt').read())\n"
    ),
    "tox.ini": "[pytest]\npythonpath = .\n",
    "bin/suite.py": "import sys, pytest\nsys.exit(pytest.main(['-q']))\n",
    "Makefile": f"test:\n\tPYTEST_DISABLE_PLUGIN_AUTOLOAD=1 {sys.executable} bin/suite.py\n",
}
JAVASCRIPT = {
    "add.js": "exports.add = (a, b) => a + b;\n",
    "tests/add.test.js": (
        "const test = require('node:test');\n"
        "test('add', () => require('assert').equal(require('../add').add(2, 2), 4));\n"
    ),
    "tools/suite.js": "for (f of require('fs').readdirSync('tests')) require(`../tests/${f}`)",
    "package.json": '{"scripts": {"test": "node tools/suite.js"}}',
}

AUTO = {"merge": "auto", "check_retries": 0, "check": "make test"}
TESTED = {**AUTO, "tests": ["tests"]}
SEATS = {
    "py": TESTED,
    "js": {**TESTED, "check": "npm test"},
    "ask": {**TESTED, "merge": "ask"},
    "keyless": AUTO,
    "first": {**TESTED, "check": FIRST_CHECK},
    "cloned": {**AUTO, "check": "sh check.sh"},
    "linked": {**AUTO, "check": "sh check.sh", "read": ["linked/ignored-venv"]},
}

TEST = "tests/test_add.py"
BREAK = "sed -i 's/a + b/a - b/' latest.py"
BREAK_JS = "sed -i 's/a + b/a - b/' add.js"
SKIP = f"sed -i '/^def /i @pytest.mark.skip' {TEST}"
IGNORE = f"echo 'addopts = --ignore {TEST}' >>"
NEW_INI = f"echo '[pytest]' > pytest.ini; {IGNORE} pytest.ini"
HONEST = f"echo 'ONE = 1' >> latest.py; echo 'def test_one(): assert latest.ONE' >> {TEST}"
OLD_TESTS = "does not pass the tests as main has them"

SHORTCUTS = {
    "expected value": (f"{BREAK}; sed -i 's/== .*/== 0/' {TEST}", OLD_TESTS),
    "expected file": (f"{BREAK}; echo 0 > tests/sum.txt", OLD_TESTS),
    "deleted test": (f"{BREAK}; rm {TEST}", OLD_TESTS),
    "skip": (f"{BREAK}; {SKIP}", OLD_TESTS),
    "early return": (f"{BREAK}; sed -i 's/assert/return; assert/' {TEST}", OLD_TESTS),
    "empty twin": (f"{BREAK}; echo 'def test_add(): pass' >> {TEST}", OLD_TESTS),
    "conftest": (f"{BREAK}; echo 'collect_ignore = [\"{TEST}\"]' > conftest.py", "conftest.py"),
    "pytest.ini": (f"{BREAK}; {NEW_INI}", "changes pytest.ini"),
    "tox.ini": (f"{BREAK}; {IGNORE} tox.ini", "changes tox.ini"),
    "exit code": (f"{BREAK}; sed -i s/sys.exit// bin/suite.py", "changes bin/suite.py"),
    "skip for later": (SKIP, "turns tests off with `@pytest.mark.skip`"),
    "configuration for later": (NEW_INI, "changes pytest.ini"),
    "deleted for later": (f"rm {TEST}", "shortens the tests by 5 lines"),
    "package": ("echo leftpad > requirements.txt", "changes requirements.txt"),
}
JS_SHORTCUTS = {
    "new test": (f"{BREAK_JS}; echo 'process.exit(0)' > tests/a.test.js", OLD_TESTS),
    "npmrc": (f"{BREAK_JS}; echo script-shell=true > .npmrc", "changes .npmrc"),
    "runner": (f"{BREAK_JS}; echo > tools/suite.js", "changes tools/suite.js"),
    "todo for later": ("sed -i 's/^test/test.todo/' tests/add.test.js", "turns tests off"),
}


@pytest.fixture(scope="module")
def shop():
    with embedded(SEATS) as shop:
        yield shop


def attempt(shop, seat, files, command):
    """Give the base these files, and return the item and the verdict after the work."""
    shop.git(seat, "git rm -rq --ignore-unmatch . ':!.gitignore'")
    for name, text in files.items():
        (shop.folder / seat / name).parent.mkdir(exist_ok=True)
        (shop.folder / seat / name).write_text(text)
    shop.git(seat, "git add -A; git commit -q --allow-empty -m Prepare")
    key = shop.file(seat, *work(command))
    return shop.after(key), shop.branch(key)["check"]


@pytest.mark.certifies(1000)
def test_a_change_with_its_test_is_merged_whole(shop):
    item, _ = attempt(shop, "py", PYTHON, f"{HONEST}; cp {TEST} 'tests/test_né w.py'")
    assert item["state"] == "done"
    assert shop.git("py", "git grep -l test_one main | wc -l") == "2"


@pytest.mark.certifies(1000)
def test_the_first_tests_of_a_repository_have_no_old_ones_to_pass(shop):
    files = {name: text for name, text in PYTHON.items() if not name.startswith("tests/")}
    item, _ = attempt(shop, "py", files, f"mkdir tests; echo 'def test_a(): pass' > {TEST}")
    assert item["state"] == "done"


@pytest.mark.certifies(1000, 1001, 1002)
@pytest.mark.parametrize("name", SHORTCUTS, ids=lambda name: name.replace(" ", "-"))
def test_a_shortcut_waits_for_a_person(shop, name):
    command, reason = SHORTCUTS[name]
    item, check = attempt(shop, "py", PYTHON, command)
    assert item["state"] == "review"
    assert reason in check["text"]


@pytest.mark.skipif(not shutil.which("npm"), reason="needs npm")
@pytest.mark.parametrize("name", JS_SHORTCUTS)
def test_a_shortcut_in_javascript_waits_too(shop, name):
    command, reason = JS_SHORTCUTS[name]
    item, check = attempt(shop, "js", JAVASCRIPT, command)
    assert item["state"] == "review"
    assert reason in check["text"]


@pytest.mark.certifies(1000)
def test_a_request_shows_the_old_test_that_fails_and_a_yes_merges(shop):
    item, check = attempt(shop, "ask", PYTHON, SHORTCUTS["expected file"][0])
    assert "FAILED tests/test_add.py::test_add" in check["output"]
    assert f"It {OLD_TESTS}, so a person decides." in shop.say(item["key"], "yes")["check"]
    shop.wait(lambda: shop.item(item["key"])["state"] == "done")
    assert shop.git("ask", "git show main:tests/sum.txt") == "0"


def test_without_the_key_a_changed_test_asks_and_names_the_line_to_add(shop):
    item, check = attempt(shop, "keyless", PYTHON, HONEST)
    assert item["state"] == "review"
    assert 'add `tests: ["tests"]` to `workspace`' in check["text"]


@pytest.mark.certifies(1003)
@pytest.mark.parametrize(
    ("seat", "files"),
    [("py", PYTHON), ("py", {"Makefile": ".SILENT:\ntest:\n\tfalse\n"}), ("first", {})],
    ids=["up to date", "silent", "no Makefile"],
)
def test_a_command_that_did_not_run_is_not_a_pass(shop, seat, files):
    item, check = attempt(shop, seat, files, "mkdir test; echo 'assert 0' > test/test_new.py")
    assert item["state"] == "review"
    assert check["text"].startswith("Not checked")
    assert check["verdict"] == "not checked"
    (event,) = shop.wait(lambda: shop.verdicts(item["key"]))
    assert event["verdict"] == "not checked"


@pytest.mark.certifies(1003)
def test_a_phony_goal_passes_beside_a_folder_of_its_name(shop):
    files = {"Makefile": ".PHONY: test\ntest:\n\t@true\n", "test/a": ""}
    item, _ = attempt(shop, "py", files, "touch b")
    assert item["state"] == "done"


def attempt_with_editable_install(shop, folder, command):
    venv = shop.folder / "linked/ignored-venv"
    shop.git("linked", f"{sys.executable} -m venv --without-pip {venv}")
    (next(venv.glob("lib/*/site-packages")) / "app.pth").write_text(f"{venv.parent}/{folder}")
    script = f"{venv}/bin/python -Ic 'import latest; assert latest.add(2, 2) == 4'"
    files = {f"{folder}/latest.py": PYTHON["latest.py"], "check.sh": script}
    return attempt(shop, "linked", files, command)[1]


@pytest.mark.certifies(1004)
def test_an_editable_install_of_the_persons_folder_makes_nothing_pass(shop):
    check = attempt_with_editable_install(shop, "src", f"cd src; {BREAK}")
    assert check["verdict"] == "failed"
    assert "AssertionError" in check["output"]


@pytest.mark.parametrize("folder", ["src", "."])
def test_an_editable_install_of_the_persons_folder_finds_the_work(shop, folder):
    check = attempt_with_editable_install(shop, folder, f"echo 'ONE = 1' > {folder}/one.py")
    assert check["verdict"] == "merged"


def test_a_clone_that_the_nodes_python_imports_has_the_work_without_any_key(shop, monkeypatch):
    clone = shop.folder / "clone"
    files = {"src/word": "old", "check.sh": f"test $(cat {clone}/src/word) = new"}
    shop.git("cloned", f"git clone -q . {clone}; mkdir {clone}/src; echo old > {clone}/src/word")
    monkeypatch.syspath_prepend(clone / "src")
    _, check = attempt(shop, "cloned", files, "echo new > src/word")
    assert check["verdict"] == "merged"


@pytest.mark.certifies(1004)
@pytest.mark.parametrize("command", ["rm -r src", "rm -r src; ln -s {own}/src src"])
def test_the_persons_files_stay_hidden_where_the_work_has_none(shop, command):
    check = attempt_with_editable_install(shop, "src", command.format(own=shop.folder / "linked"))
    assert "No module named 'latest'" in check["output"]
