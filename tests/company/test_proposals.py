"""What `init` proposes for a repository."""

import json

import pytest

from crewlet.company.proposals import MAX_COMMANDS, propose
from crewlet.company.sections.workspace import is_test

PIP = "python3 -m venv .venv && .venv/bin/pip install -q"
EXTRAS = "[project.optional-dependencies]\ndocs = []\ntest = []"


@pytest.mark.parametrize(
    ("names", "pyproject", "setup"),
    [
        ("README.md calc.py", "", ""),
        ("calc.py test_calc.py", "", f"{PIP} pytest"),
        ("requirements.txt requirements-docs.txt", "not [toml", f"{PIP} -r requirements.txt"),
        ("tests", f"\ufeff{EXTRAS}", f"{PIP} -e '.[test]' pytest"),
        ("uv.lock", EXTRAS, "uv sync --frozen --extra test"),
        ("poetry.lock", "project = 1", "poetry install"),
        ("Cargo.toml tests", "[tool.ruff]", "cargo fetch"),
        ("go.mod package.json yarn.lock", "", "yarn install --frozen-lockfile && go mod download"),
    ],
)
def test_setup_follows_the_files(names, pyproject, setup):
    assert propose(dict.fromkeys(names.split(), "") | {"pyproject.toml": pyproject}).setup == setup


def files(names, texts=()):
    return dict.fromkeys(names.split(), "") | dict(texts)


def package(**scripts):
    return json.dumps({"scripts": {name.replace("_", ":"): one for name, one in scripts.items()}})


def make(recipe, target="test"):
    return {"Makefile": f".PHONY: {target}\n{target}:\n\t{recipe}\n"}


PYTHON = "calc.py tests/test_calc.py"
PYTEST = "python -m pytest"
CASE = "import unittest\nclass Sum(unittest.TestCase):\n    def test_sum(self): pass\n"
UNITTEST = {"calc.py": "", "tests/test_calc.py": CASE}
DISCOVER = "-m unittest discover -s tests"
DJANGO = "python manage.py test --noinput"
WORKSPACE = {"pnpm-lock.yaml": "", "pnpm-workspace.yaml": "packages: [a]"}
CTEST = "ctest --test-dir build-check --output-on-failure --no-tests=error"

CHECKS = {
    "no target": ({"Makefile": "test := 1\n.PHONY: test\n"}, ""),
    "a target that a folder could turn off": ({"Makefile": "lint test: all"}, "make -B test"),
    "phony by a variable": ({"GNUmakefile": "T = a \\\n test\n.PHONY: $(T)\ntest:"}, "make test"),
    "phony in a comment": ({"makefile": "# .PHONY: check\r\ncheck:\r\n"}, "make -B check"),
    "a linter beside tests": (files(PYTHON, make("ruff .", "check")), f"make check && {PYTEST}"),
    "vet beside tests": (files("go.mod", make("go vet")), "make test && go test ./..."),
    "a recipe that tests": (files(PYTHON, make("python3 -m unittest")), "make test"),
    "a recipe that only installs the runner": (
        files(PYTHON, make("pip install pytest && ruff .; rm -r .pytest_cache")),
        f"make test && {PYTEST}",
    ),
    "a prerequisite that tests": (
        files("go.mod", {"Makefile": "GO ?= go\ntest: unit\nunit:\n\t@$(GO) test ./..."}),
        "make -B test",
    ),
    "a script that tests": (files(PYTHON, make("./ci.sh") | {"ci.sh": "pytest"}), "make test"),
    "a recipe that calls itself": (make("$(MAKE) test"), "make test"),
    "a demo beside CMake": (
        make("./demo") | {"CMakeLists.txt": "include(CTest)"},
        f"make test && cmake --build build-check -j 4 && {CTEST}",
    ),
    "unittest": (UNITTEST, f"python3 {DISCOVER}"),
    "unittest at the top": ({"test_calc.py": CASE}, "python3 -m unittest"),
    "unittest in a package": (files("tests/__init__.py", UNITTEST), f"python3 {DISCOVER} -t ."),
    "unittest with packages": (files("requirements.txt", UNITTEST), f"python {DISCOVER}"),
    "unittest with Poetry": (files("poetry.lock", UNITTEST), f"poetry run python {DISCOVER}"),
    "unittest run by pytest": (UNITTEST | {"tox.ini": "commands = pytest"}, PYTEST),
    "unittest and a conftest": (files("tests/conftest.py", UNITTEST), PYTEST),
    "unittest and a function": ({"test_a.py": f"{CASE}def test_b(): pass"}, PYTEST),
    "unittest and a plain class": ({"test_a.py": f"{CASE}class TestB: pass"}, PYTEST),
    "unittest in two folders": (UNITTEST | {"tests/slow/test_b.py": CASE}, PYTEST),
    "unittest under another name": (UNITTEST | {"tests/b_test.py": CASE}, PYTEST),
    "CMake without tests": ({"CMakeLists.txt": "project(a)"}, ""),
    "Meson": ({"meson.build": "test('a', a)"}, "meson test -C build-check --print-errorlogs"),
    "Django": (files("manage.py shop/tests.py"), DJANGO),
    "Django with hashed files": (
        files("manage.py", {"a/settings.py": "CompressedManifestStaticFilesStorage"}),
        f"python manage.py collectstatic --noinput && {DJANGO}",
    ),
    "Django with pytest": (
        files("manage.py a/test_a.py", {"requirements/dev.txt": "pytest-django"}),
        PYTEST,
    ),
    "a runner of its own": (files(f"runtests.py {PYTHON}"), "python runtests.py"),
    "that runner in a recipe": (files(PYTHON, make("./runtests.py")), "make test"),
    "a script for one runner": (
        {"package.json": package(test_mocha="mocha")},
        "npm run test:mocha",
    ),
    "tests inside a package": (files("setup.py a/tests/test_a.py"), PYTEST),
    "no file at the top": (files("src/a.py tests/test_a.py"), PYTEST),
    "one file of tests": ({"tests.py": "def test_a(): ..."}, f"{PYTEST} tests.py"),
    "a helper in Python": (files("release.py tests/generate.py tests/a.c"), ""),
    "uv without pytest": (files(f"uv.lock {PYTHON}"), "uv run --with pytest pytest"),
    "Yarn": (files("yarn.lock", {"package.json": package(test="jest")}), "yarn test"),
    "npm's placeholder": ({"package.json": package(test="echo Error: no test specified")}, ""),
    "two languages": (files("Cargo.toml go.mod"), "cargo test && go test ./..."),
    "Cargo's members": (
        files("a/Cargo.toml", {"Cargo.toml": "[workspace]"}),
        "cargo test --workspace",
    ),
    "an inner Go module": (files("go.mod v2/go.mod"), "go test ./... && (cd v2 && go test ./...)"),
    "two halves": (
        files("api/setup.py api/test_a.py", {"my web/package.json": package(test="jest")}),
        f"(cd api && .venv/bin/{PYTEST}) && (cd 'my web' && npm test)",
    ),
    "a recipe for one half": (
        files("a/go.mod b/go.mod", make("cd a && go test ./...")),
        "make test && (cd b && go test ./...)",
    ),
    "a member's script": (
        WORKSPACE | {"a/package.json": package(test="ava")},
        "(cd a && pnpm test)",
    ),
    "others' projects": (files("examples/a/go.mod vendor/a/go.mod tests/a/Cargo.toml"), ""),
}


@pytest.mark.certifies(1020)
@pytest.mark.parametrize(("repository", "check"), CHECKS.values(), ids=CHECKS)
def test_the_check_runs_the_tests_of_each_project(repository, check):
    assert propose(repository).check == check


LEFT_OUT = [
    (files(PYTHON, make(". venv/bin/activate; pytest")), PYTEST, "needs a virtual environment"),
    (files(PYTHON, make("docker compose run app")), PYTEST, "`make test`, which needs a container"),
    (files(PYTHON, make("tox -p")), PYTEST, "`make test`, which needs the Python versions"),
    (make("bin/t") | {"bin/t": "#!/bin/bash\npodman run a"}, "", "needs a container engine"),
    ({"package.json": package(test="ava", pretest="docker-compose up")}, "", "needs a container"),
    ({"package.json": package(test="jest --watch")}, "", "needs a person to end it"),
    (
        {"package.json": package(test="run-s test:*", test_unit="ava", test_ui="cypress run")},
        "npm run test:unit",
        "`npm test`, which needs a browser",
    ),
    (
        files("api/go.mod", WORKSPACE)
        | {"package.json": package(test="pnpm -r test")}
        | {"a/package.json": package(test="playwright test")},
        "(cd api && go test ./...)",
        "`pnpm test`, which needs a browser",
    ),
    ({"package.json": "{\n// why\n}"}, "", "package.json, which cannot be read"),
    (files(f"poetry.lock {PYTHON}"), "", "the Python tests in the top folder"),
    (files("go.mod", {".gitlab-ci.yml": "a:\n  services:"}), "go test ./...", "that CI starts"),
]


@pytest.mark.certifies(1020)
@pytest.mark.parametrize(("repository", "check", "reason"), LEFT_OUT)
def test_what_cannot_run_is_left_out_with_its_reason(repository, check, reason):
    proposal = propose(repository)
    assert proposal.check == check
    assert reason in proposal.left_out[0]


def test_a_check_has_a_limited_number_of_commands():
    proposal = propose({f"m{number}/go.mod": "" for number in range(MAX_COMMANDS + 1)})
    assert proposal.check.count("go test") == MAX_COMMANDS
    assert len(proposal.left_out) == 1


def test_a_workspace_installs_its_members_once():
    texts = {"pyproject.toml": "[tool.uv.workspace]\nmembers = ['a']"}
    texts["a/pyproject.toml"] = "[dependency-groups]\ndev = ['pytest']"
    proposal = propose(files("uv.lock a/tests/test_a.py", texts))
    assert proposal.setup == "uv sync --frozen --all-packages"
    assert proposal.check == "(cd a && uv run pytest)"


@pytest.mark.parametrize(
    ("tests", "sources"),
    [
        ("tests/test_a.py tests/data/a.json", "src/a/testing.py src/latest.py src/a/test.py"),
        ("tests/a/tests.py", "django/test/client.py spec/openapi.yaml src/jinja/tests.py"),
        ("shop/tests.py", "manage.py mail/test_email.tsx"),
        ("test.js src/a.spec.ts src/__snapshots__/a.snap", "lib/test.js docs/test.md"),
        ("a/a_test.go a/testdata/in", "go.mod a/test_server.go"),
        ("a/src/test/java/ATest.java A.Tests/B.cs", "a/src/main/java/Contest.java"),
    ],
)
def test_the_patterns_match_the_tests_and_no_source(tests, sources):
    repository = files(f"{tests} {sources}")
    patterns = propose(repository).tests
    assert [path for path in repository if is_test(path, patterns)] == tests.split()


@pytest.mark.certifies(1346)
@pytest.mark.parametrize(
    ("scripts", "added"),
    [
        ({"lint": "eslint .", "typecheck": "tsc --noEmit"}, ["lint", "typecheck"]),
        ({"check_types": "tsc", "build": "vite build"}, ["check:types"]),
        ({"lint": "eslint --fix .", "lint_check": "eslint ."}, ["lint:check"]),
        ({"lint": "biome check --write", "tsc": "tsc -w"}, []),
        ({"lint": "docker run linter"}, []),
        ({"lint": "eslint .", "pretest": "npm run lint"}, []),
        ({"lint": "npm run typecheck && eslint .", "typecheck": "tsc"}, ["lint"]),
    ],
)
def test_the_check_has_the_scripts_for_types_and_lint(scripts, added):
    check = propose({"package.json": package(test="jest", **scripts)}).check
    assert check.split(" && ") == ["npm test", *(f"npm run {name}" for name in added)]


def test_lint_alone_is_no_check():
    assert propose({"package.json": package(lint="eslint .")}).check == ""


GROUPS = "[project]\n[dependency-groups]\n"


@pytest.mark.certifies(1595)
@pytest.mark.parametrize(
    ("texts", "spare"),
    [
        ({"pyproject.toml": GROUPS + "dev = ['tox', 'twine']"}, "--group dev"),
        ({"pyproject.toml": GROUPS + "dev = ['tox']\nother = ['pytest']"}, "--group dev"),
        ({"pyproject.toml": GROUPS + "dev = ['tox', 'PyTest>=8']"}, ""),
        ({"pyproject.toml": GROUPS + "dev = [{include-group = 'a'}]\na = ['pytest']"}, ""),
        ({"pyproject.toml": GROUPS + "dev = ['tox']\ntest = ['freezegun']"}, ""),
        ({"pyproject.toml": GROUPS + "dev = ['tox']", "uv.lock": ""}, ""),
        ({"pyproject.toml": "[project.optional-dependencies]\ndev = ['twine']"}, "[dev]"),
        ({"pyproject.toml": "[project.optional-dependencies]\ndev = ['app[all]']"}, ""),
        ({"requirements-dev.txt": "twine"}, "-r requirements-dev.txt"),
        ({"requirements-dev.txt": "-r more.txt"}, ""),
    ],
)
def test_packages_for_developers_without_a_test_runner_are_named(texts, spare):
    proposal = propose(files("tests/test_a.py", texts))
    assert "".join(proposal.optional) == spare
    assert spare in proposal.setup
