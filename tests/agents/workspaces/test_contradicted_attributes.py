"""A file that was committed against `.gitattributes` is no work of an agent."""

import shutil

import pytest

from tests.agents.workspaces.conftest import person, sh
from tests.agents.workspaces.test_checkouts import Machine
from tests.agents.workspaces.test_own_changes import PUBLISH
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import work

pytestmark = [pytest.mark.real, pytest.mark.certifies(2608)]

CRLF = r"one\r\ntwo\r\n"
ENCODING = "working-tree-encoding"
needs_lfs = pytest.mark.skipif(not shutil.which("git-lfs"), reason="needs git-lfs")
CASES = [
    pytest.param("run.bat", CRLF, "*.bat text eol=crlf", id="crlf"),
    pytest.param("run.bat", r"one\r\ntwo\n", "*.bat eol=crlf", id="mixed"),
    pytest.param(' a [b]/"c"\tü*.txt', CRLF, "*.txt text", id="odd name"),
    pytest.param("run.bat", CRLF, "*.bat text=input", id="input"),
    pytest.param("a.rc", r"\377\376a\000\n\000", f"*.rc {ENCODING}=UTF-16", id="UTF-16"),
    pytest.param("a.txt", r"caf\351\n", f"*.txt {ENCODING}=ISO-8859-1", id="Latin-1"),
    pytest.param("a.txt", r"\342\202\254\n", f"*.txt {ENCODING}=ISO-8859-1", id="no such sign"),
    pytest.param("a.txt", r"\377\n", f"*.txt {ENCODING}=UTF-16", id="no text"),
    pytest.param("a.c", r"$Id: 12 $\n", "*.c ident", id="ident"),
    pytest.param("a.bin", r"no pointer\n", "*.bin filter=lfs", id="lfs", marks=needs_lfs),
]
# Git trusts a file whose time and size it knows.
STATUS = "git ls-files -z | xargs -0 touch -d 2001-01-01 --; git add -A; git status --porcelain"


def contradict(name, text, rule):
    return (
        f"mkdir -p \"$(dirname './{name}')\"; printf '{text}' > './{name}'; git add .; "
        f"git commit -qm File; echo '{rule}' > .gitattributes; git add .gitattributes; "
        "git commit -qm Rule"
    )


@pytest.mark.parametrize("is_new", [True, False], ids=["new checkout", "later"])
@pytest.mark.parametrize(("name", "text", "rule"), CASES)
def test_the_checkout_is_clean_and_has_the_committed_bytes(
    tmp_path, origin, name, text, rule, is_new
):
    machine = Machine(tmp_path / "1", origin)
    if not is_new:
        machine.work("true")
    person(origin, f"{contradict(name, text, rule)}; git push -q")
    assert machine.work(f"{STATUS}; printf '{text}' | cmp - './{name}'") == ""
    assert ".gitattributes" in machine.notes


def test_the_attributes_apply_again_once_the_repository_is_mended(tmp_path, origin):
    person(origin, f"{contradict('run.bat', CRLF, '*.bat text eol=crlf')}; git push -q")
    machine = Machine(tmp_path / "1", origin)
    machine.work("echo 'README -diff' >> .git/info/attributes")
    person(origin, f"git add --renormalize .; {PUBLISH}")
    assert machine.work(f"{STATUS}; printf '{CRLF}' | cmp - run.bat") == ""
    assert machine.work("cat .git/info/attributes") == "README -diff"


def test_a_repository_that_keeps_its_rules_gets_no_exception(tmp_path, origin):
    rules = r"* text=auto\n*.bat text eol=crlf\n"
    old = f"printf '{CRLF}' > old.txt; git add .; printf '{rules}' > .gitattributes"
    person(origin, f"{old}; printf '{CRLF}' > run.bat; {PUBLISH}")
    machine = Machine(tmp_path / "1", origin)
    assert machine.work(f"{STATUS}; test ! -s .git/info/attributes") == ""


def test_a_file_that_has_its_encoding_is_still_converted(tmp_path, origin):
    wrong = contradict("old.txt", r"caf\351\n", f"*.txt {ENCODING}=ISO-8859-1")
    right = r"printf 'th\351\n' > new.txt; git add new.txt; git commit -qm Right; git push -q"
    person(origin, f"{wrong}; {right}")
    machine = Machine(tmp_path / "1", origin)
    assert machine.work(rf"{STATUS}; printf 'th\351\n' | cmp - new.txt") == ""
    assert "old.txt" in machine.notes and "new.txt" not in machine.notes


def test_a_submodule_keeps_its_edit_and_gets_no_other(tmp_path, origin):
    identity = "git config user.name p; git config user.email p@b.example"
    files = f"printf '{CRLF}' | tee a.bat > b.bat; git add .; git commit -qm Files"
    sh(tmp_path, f"git init -q lib; cd lib; {identity}; {files}")
    person(origin, f"git -c protocol.file.allow=always submodule -q add {tmp_path}/lib; {PUBLISH}")
    machine = Machine(tmp_path / "1", origin)
    machine.work("echo mine >> lib/a.bat")
    rule = "echo '*.bat text' > .gitattributes; git add .gitattributes; git commit -qm Rule"
    sh(tmp_path / "lib", rule)
    person(origin, f"git -C lib pull -q; {PUBLISH}")
    shown = machine.work(f"cd lib; test -f .gitattributes; {STATUS}; tail -1 a.bat")
    assert shown.split() == ["M", "a.bat", "mine"]


@pytest.mark.parametrize("rule", ["text eol=crlf", f"{ENCODING}=ISO-8859-1"])
def test_work_lands_and_leaves_the_file_as_it_was(rule):
    with embedded({"dev": {"check": "sh check.sh", "merge": "auto"}}) as shop:
        shop.git("dev", contradict("run.bat", rf"\351{CRLF}", f"*.bat {rule}"))
        before = shop.git("dev", "git rev-parse main")
        shop.reaches(shop.file("dev", *work(f"{STATUS}; echo a > a.txt")), "done")
        assert shop.git("dev", f"git diff --name-only {before} main") == "a.txt"
        assert "i/crlf" in shop.git("dev", "git ls-files --eol run.bat")
