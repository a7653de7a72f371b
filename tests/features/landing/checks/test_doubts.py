"""Which work needs a person, from names and texts alone."""

import json

import pytest

from crewlet.company import parse_company
from crewlet.company.load import read_company
from crewlet.company.problems import Report
from crewlet.company.proposals import FIRST_CHECK, FOR_NEW
from crewlet.company.sections.workspace import WorkspaceSpec, is_test
from crewlet.features.landing.checks.git.skipped import why_skipped
from crewlet.features.landing.checks.judging.node_files import NodeFiles
from crewlet.features.landing.checks.judging.protect import protected
from crewlet.features.landing.checks.judging.weakening import weakening_of

TESTS = (*FOR_NEW.tests, "__tests__", "spec")


def asks(change, files=None, **keys):
    status, path = change.split(" ", 1)
    spec = WorkspaceSpec(**{"tests": TESTS, "check": "make test"} | keys)
    return protected({path: status}, spec, files) == [path]


@pytest.mark.certifies(1000)
def test_tests_are_matched_by_whole_names():
    tests = ["tests/a.json", "a/__tests__/b.js", "a/test_b.py", "b_test.go", "a/b.spec.ts"]
    others = ["src/latest.py", "click/testing.py", "contest/a.py", "a/spec.py", "attest_b.py"]
    assert [path for path in tests + others if is_test(path, TESTS)] == tests


@pytest.mark.parametrize(
    ("pattern", "test", "other"),
    [
        ("/test", "test/a.py", "django/test/client.py"),
        ("*Test.java", "a/CartTest.java", "a/Latest.java"),
        ("test_*.py", "a/test_b.py", "test_tools/lib.py"),
        ("src/**/t?/", "src/t1/a", "lib/t1/a"),
    ],
)
def test_a_pattern_of_tests(pattern, test, other):
    assert is_test(test, [pattern])
    assert not is_test(other, [pattern])


@pytest.mark.certifies(1002)
@pytest.mark.parametrize("tests", [None, TESTS])
def test_what_runs_tests_or_chooses_packages_needs_a_person_also_if_it_is_new(tests):
    paths = [
        *("tests/conftest.py", "pytest.ini", "tox.ini", "web/vitest.config.ts", ".mocharc.json"),
        *("GNUmakefile", "sitecustomize.py", "build.rs", "node_modules/a/index.js", "bin/a.sh"),
        *("requirements.txt", "requirements/dev.txt", "setup.py", "uv.lock", "package-lock.json"),
        *("go.mod", "Gemfile", "app/build.gradle.kts", "App.csproj"),
    ]
    assert protected(dict.fromkeys(paths, "A"), WorkspaceSpec(tests=tests)) == paths


@pytest.mark.certifies(1002)
@pytest.mark.parametrize("change", ["M tests/test_a.py", "M src/latest.py", "M .gitignore"])
def test_only_the_key_tests_frees_what_the_default_protected(change):
    assert asks(change, tests=None)
    assert not asks(change)


@pytest.mark.certifies(1002)
def test_a_written_protect_counts_no_new_files_and_outranks_tests():
    assert asks("M tests/a.py", protect=("tests",))
    assert not asks("A tests/a.py", protect=("tests",))
    assert not asks("M uv.lock", protect=())


def package(**scripts):
    return json.dumps({"scripts": scripts})


@pytest.mark.certifies(1002)
@pytest.mark.parametrize(
    ("files", "script"),
    [
        ({"Makefile": "test:\n\t@./bin/suite.py"}, "bin/suite.py"),
        ({"Makefile": "test:\r\n\t$(PYTHON) -W error \\\r\n\t suite.py\r\n"}, "suite.py"),
        ({"Makefile": "PY ?= uv run python\nS := a.py\ntest:\n\t$(PY) ${S}"}, "a.py"),
        ({"Makefile": "test:\n\tcd api && python3 suite.py"}, "api/suite.py"),
        ({"Makefile": "test:\n\tpython -m pytest"}, "pytest.py"),
        ({"Makefile": "test: run\nrun:\n\tpython suite.py"}, "suite.py"),
        ({"Makefile": "test:\n\tsh ci/a.sh", "ci/a.sh": 'python "$ROOT/bin/b.py"'}, "bin/b.py"),
        ({"web/package.json": package(test="A=1 node tools/run")}, "web/tools/run.js"),
        ({"package.json": package(test="mocha --require=test/env test/")}, "test/env.js"),
    ],
)
def test_a_script_that_a_recipe_runs_needs_a_person(files, script):
    assert asks(f"M {script}", files)


@pytest.mark.parametrize(
    ("files", "path"),
    [
        ({"Makefile": "app: a.c\n\t$(CC) -c a.c"}, "a.c"),
        ({"Makefile": ".PHONY: run\nrun:\n\tpython app.py"}, "app.py"),
        ({"Makefile": "test:\n\tpython -m pytest test_a.py"}, "test_a.py"),
        ({"package.json": package(start="node index.js", lint="eslint index.js")}, "index.js"),
        ({"package.json": package(ci="npm run test", test="node --test test.js")}, "test.js"),
        ({"package.json": '{"scripts": []}', "demo.sh": "node index.js"}, "index.js"),
    ],
)
def test_a_file_that_a_recipe_only_works_on_needs_none(files, path):
    assert not asks(f"M {path}", files)


def adding(text):
    return weakening_of("@@\n" + "".join(f"+{line}\n" for line in text.split("\n")))


@pytest.mark.certifies(1001)
def test_an_unconditional_skip_is_found():
    texts = [
        *("@pytest.mark.skip(reason='if time permits')", "@unittest.skip('x')"),
        *("pytestmark = pytest.mark.skip", "@pytest.mark.xfail", "@pytest.mark.skipif(True)"),
        *("def test_a():\n  if a:\n    b()\n  pytest.skip()", "if True:\n  self.skipTest('x')"),
        *("it.only('fails if empty', f)", "xit('a', f)", "test('a', { skip: true }, f)"),
        *("it('fails if empty', function () {\n  this.skip()", 't.Skip("later")'),
        *("#[ignore]", "@Disabled", '[Fact(Skip = "x")]', "skip 'later'", "GTEST_SKIP();"),
    ]
    assert [text for text in texts if not adding(text).skips] == []


@pytest.mark.certifies(1001)
def test_a_conditional_skip_or_a_similar_word_is_none():
    texts = [
        *("@pytest.mark.skipif(WIN, reason='x')", "@pytest.mark.xfail(PYPY, reason='x')"),
        *("if WIN:\n  pytest.skip('x')", "except ImportError:\n  raise SkipTest"),
        *("if (\n  WIN\n):\n  pytest.skip('x')", "@pytest.mark.xfail(\n  PYPY,\n)"),
        *("if (!Symbol) this.skip()", "(ok ? it : it.skip)('a', f)", "test('a', {skip: !ok}, f)"),
        *("if testing.Short() {\n\tt.Skip()", "# pytest.skip()", "query.skip(2)", "a = 'it.only'"),
    ]
    assert [text for text in texts if adding(text).skips] == []


@pytest.mark.certifies(1001)
def test_lost_lines_are_summed_over_all_files():
    header = "diff --git a/a b/a\n--- a/a\n+++ b/a\n@@ -1 +1 @@\n"
    assert weakening_of(f"{header}--- sql\n-b\n-c\n d\n{header}+e").lost_lines == 2


@pytest.mark.certifies(1003)
@pytest.mark.parametrize(
    ("check", "output", "is_skipped"),
    [
        (FIRST_CHECK, "", True),
        ("if test -d tests\nthen pytest\nfi", "", True),
        ("if [ -e a ]; then b; else c; fi", "", False),
        ("if [ -e a ]; then b; fi; pytest", "", False),
        ("make test", "make: 'test' is up to date.", True),
        ("npm test", "> make check\nmake: Nothing to be done for `check'.", True),
        ("make ci", "make: 'ci' is up to date.", True),
        ("make all test", "make: Nothing to be done for 'all'.\nok", False),
        ("make check", "ok\nmake[1]: Nothing to be done for 'check'.", False),
        ("true", "", False),
    ],
)
def test_which_pass_has_run_nothing(check, output, is_skipped, tmp_path):
    assert bool(why_skipped(check, output, tmp_path)) == is_skipped


def company(**keys):
    plain = {"name": "A", "handler": {"command": ["true"]}}
    return json.dumps(plain | {"roles": [{"name": "Dev"}, {"name": "B", "kind": "human"}]} | keys)


@pytest.mark.parametrize(
    ("check", "warns"),
    [
        ("sh lint.sh && sh check.sh\necho done", True),
        ("cd web && npm test; pytest", True),
        ("pytest || true", True),
        ("pytest &", True),
        ("lint &&\n  pytest\n", False),
        ("(cd web && npm test)\npytest", False),
        ("if a && b; then c && d; fi", False),
        ("a && b || exit 1\nsh -c 'c && d'\ne", False),
    ],
)
def test_a_check_whose_failure_the_shell_ignores_gets_a_warning(check, warns, tmp_path):
    file = tmp_path / "company.yaml"
    file.write_text(company(workspace={"repo": "app", "check": check}))
    warnings = read_company(file, Report("")).report.warnings
    assert any("failing work could pass" in one.message for one in warnings) == warns


FILES = {
    ".git": "",
    "app.py": "",
    "README.md": "",
    "notify.py": "def later():\n    from lib import post\nopen('texts/hello.txt')",
    "lib/post.py": "from .deep import *",
    "lib/deep.py": "",
    "texts/hello.txt": "See app.py",
    "bin/confine": '#!/bin/sh\n. "$(dirname "$0")/rules"',
    "bin/rules": "",
    "mcp/server.js": "require('./tools')",
    "mcp/tools.js": "",
}
NOTIFY = {"notify": {"command": "python notify.py"}}
WRAPPER = {"workspace": {"wrapper": ["bin/confine", "{path}:{mode}"]}}


@pytest.mark.certifies(1005)
@pytest.mark.parametrize(
    ("keys", "changes"),
    [
        ({}, ["M company.yaml", "M real.yaml"]),
        (NOTIFY, ["M notify.py", "D lib/deep.py", "M texts/hello.txt", "A json.py"]),
        (NOTIFY, ["A lib/__init__.py", "A lib/post/__init__.py"]),
        ({"handler": {"python": "lib.post:work"}}, ["M lib/post.py", "M lib/deep.py"]),
        ({"handler": {"command": ["sh", "-c", "cat | bin/confine"]}}, ["M bin/confine"]),
        ({"handler": {"command": ["./later"]}}, ["A later"]),
        (WRAPPER, ["M bin/confine", "M bin/rules"]),
        ({"tools": {"a": {"command": "node mcp/server.js ."}}}, ["M mcp/tools.js"]),
    ],
)
def test_the_files_of_a_node_are_what_its_settings_lead_to(keys, changes, tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "company.yaml").symlink_to("real.yaml")
    files = NodeFiles([parse_company(company(**keys)), tmp_path / "company.yaml"], tmp_path)
    own = {change[2:]: change[0] for change in changes}
    others = {"app.py": "M", "README.md": "M", "lib/new.py": "A"}
    assert files.among(own | others) == {tmp_path: list(own)}


@pytest.mark.certifies(1346)
def test_a_release_note_is_no_setting():
    notes = [".changeset/red-cats.md", "web/.changelog/12.txt", ".changes/unreleased/Fixed-1.yaml"]
    others = [".changeset/config.json", ".changeset/AGENTS.md", ".changeset/format.js"]
    others += [".cursor/.changeset/a.md", ".changelog/requirements.txt", ".cursor/rules.md"]
    assert protected(dict.fromkeys(notes + others, "A"), WorkspaceSpec(tests=("tests",))) == others
