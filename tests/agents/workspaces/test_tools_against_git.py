"""Searches and pushes of generated files, compared with the files themselves and with plain git."""

import random
import re

import pytest

from tests.agents.workspaces.conftest import person, sh
from tests.agents.workspaces.test_model_seat import Seat
from tests.agents.workspaces.test_reported_work import COMMIT, PUSH, run

pytestmark = pytest.mark.real

FOLDERS = ["", "lib/", "pages/[id]/", "ä b/c/"]
NAMES = [folder + name for folder in FOLDERS for name in ("mod.py", "[x].tsx", ".a.ts", "-n")]
MEANINGS = {
    ".": ".*",
    "**/*.py": r".*\.py",
    "*.{ts,tsx}": r".*\.tsx?",
    "lib": "lib/.*",
    "pages/[id]/*.py": r"pages/.*\.py",
    "ä b/**/mod.py": r"ä b/.*mod\.py",
    "{lib,pages}/": "(lib|pages)/.*",
}


def write(name, text):
    return f"mkdir -p \"$(dirname './{name}')\"; printf '{text}' >> './{name}'"


def search(pattern, path="."):
    return "search", {"pattern": pattern, "path": path}


@pytest.mark.certifies(823)
@pytest.mark.parametrize("seed", range(3))
def test_a_search_finds_exactly_the_named_files_that_have_the_pattern(tmp_path, origin, seed):
    choose = random.Random(seed)
    texts = {name: choose.choice(["hay", "needle", r"x\r\nneedle\r\n"]) for name in NAMES}
    tracked = [name for name in NAMES if name.startswith("lib") or choose.random() < 0.5]
    person(origin, ";".join([*(write(one, texts[one]) for one in tracked), COMMIT, "git push -q"]))
    new = [write(name, texts[name]) for name in NAMES if name not in tracked]
    calls = [search("needle$", path) for path in MEANINGS]
    seat = Seat(tmp_path, run(";".join([*new, "echo lib/ > .gitignore"])), *calls, sandbox="off")
    for meaning, result in zip(MEANINGS.values(), seat.work()[1:], strict=True):
        wanted = [one for one in NAMES if re.fullmatch(meaning, one) and "needle" in texts[one]]
        assert sorted(re.findall(r"(?m)^(.*):\d:needle$", result)) == sorted(wanted)
        assert result.startswith("Nothing was found") == (not wanted)


@pytest.mark.certifies(823)
def test_a_search_says_what_it_could_not_search(tmp_path, origin):
    files = {
        ".gitignore": "dist",
        ".gitattributes": "*.lock binary",
        "dist/a": "built",
        "a.lock": "pinned",
        "a.py": "add(a, b)",
        "a.rc": r"\377\376h\000i\000",
        "a.pas": r"Men\374",
    }
    cases = [
        (search("x", "*.rs"), "No file matches *.rs, so nothing was searched"),
        (search("built", "dist"), "dist/a:1:built"),
        (search("pinned"), "Binary file a.lock matches"),
        (search("add(a, b)"), "a.py:1:add(a, b)"),
        (search("ADD"), "other upper or lower case:\na.py:1:add(a, b)"),
        (search("add("), "for a plain ("),
        (search("hi"), "Read these others to know: a.rc."),
        (search("Menü", "*.pas"), "Read these others to know: a.pas."),
    ]
    make = run(";".join(write(*one) for one in files.items()))
    results = Seat(tmp_path, make, *(call for call, _ in cases), sandbox="off").work()
    for (_, said), result in zip(cases, results[1:], strict=True):
        assert said in result


@pytest.mark.certifies(822)
@pytest.mark.parametrize("seed", range(3))
def test_a_push_publishes_and_names_what_plain_git_would_commit(tmp_path, origin, seed):
    choose = random.Random(seed)
    acts = [write(name, r"line\n") for name in choose.sample(NAMES, 4)]
    acts += ["rm -f README", "ln -sf README link", "echo lib > .gitignore", "touch x; chmod +x x"]
    acts += ["true", "mkdir -p empty", f"echo y >> y; {COMMIT}"]
    scripts = choose.sample(acts, 6)
    calls = [one for text in scripts for one in (run(text), ("push", {"message": text}))]
    results = Seat(tmp_path, *calls, sandbox="off").work()
    before = person(origin, "git write-tree")
    for script, result in zip(scripts, results[1::2], strict=True):
        tree = person(origin, f"{script}; git add -A; git write-tree")
        assert result.startswith("Pushed") == (tree != before), result
        if tree != before:
            assert sh(origin, f"git rev-parse {result.split()[1]}^{{tree}}") == tree
            names = sh(origin, f"git diff -z --name-only trunk {tree}").split("\0")[:-1]
            assert re.findall(r"[:,] ([^,:]+) \+\d+ -\d+", result) == names
        before = tree


def test_a_checkout_keeps_what_git_has_found_out_about_its_disk(tmp_path, origin):
    found = "git config core.ignorecase true; git config core.filemode false"
    ask = "git config core.ignorecase; git config core.pager"
    calls = run(f"{found}; git config core.pager x; chmod +x README"), PUSH, run(ask)
    _, push, kept = Seat(tmp_path, *calls, sandbox="off").work()
    assert push.startswith("Nothing to push") and kept == "true\n[exit code 1]"


@pytest.mark.certifies(2609)
def test_a_warning_of_the_shell_is_no_result(tmp_path, origin, monkeypatch):
    monkeypatch.setenv("LC_ALL", "xx_XX.UTF-8")
    calls = search("hello"), search("absent"), run("echo last; exit 1")
    hit, none, failed = Seat(tmp_path, *calls, sandbox="off").work()
    assert hit == "README:1:hello"
    assert none.startswith("Nothing was found.")
    assert failed.endswith("last\n[exit code 1]")
