"""The table of build tools: how each is recognised, installs packages and runs tests."""

import re
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final

from msgspec import Struct

from crewlet.company.projects import python
from crewlet.company.projects.folder import Folder
from crewlet.company.projects.scripts import MAKEFILES, make_rules, package_scripts

_UNIT_SCRIPT: Final = re.compile(r"(test[:-])?(unit|mocha|jest|vitest)(:unit)?|test[:-](node|ci)")
"""The name of a script in `package.json` that runs unit tests, such as `test:unit`."""
_LINT_SCRIPT: Final = re.compile(
    r"type[:-]?check|(check|test|lint)[:-](types?|lint)|(lint|types)[:-](check|ci)|(es)?lint|tsc"
)
"""The name of a script that checks types or style, such as `typecheck` or `lint`."""
_GO_HOSTS: Final = ("storage.googleapis.com",)
_GRADLE_HOSTS: Final = ("github.com", "release-assets.githubusercontent.com")
_GRADLEW: Final = "./gradlew --no-daemon"
_BUNDLE: Final = "bundle config set --local path vendor/bundle && bundle install"


class Tool(Struct, frozen=True):
    """One build tool, such as uv or Cargo.

    - `file` is a name or a pattern, such as `uv.lock`. The tool applies to a folder that has it.
    - `having`, if set, is a regular expression that the file's text must also match.
    - `programs` names what must be installed, such as `mvn java`.
    - `setup` is the command that installs packages, or a function that derives it from the folder.
    - `check` is the command that runs the tests, or a function that gives the candidates for it,
      the best one first.
    """

    file: str
    programs: str
    setup: str | Callable[[Folder], str]
    check: str | Callable[[Folder], Iterable[str]]
    having: str = ""
    hosts: tuple[str, ...] = ()
    """Hosts to which its registry redirects. They are not in `registries`: anyone can upload."""
    linters: Callable[[Folder], Iterable[str]] | None = None
    """Gives the commands that check types and style."""
    optional: Callable[[Folder], Iterable[str]] = lambda folder: ()
    """Gives the parts of `setup` that the tests may not need."""

    def applies(self, folder: Folder) -> bool:
        names = folder.find(self.file)
        return bool(names and (not self.having or re.search(self.having, folder.text(*names))))

    def setup_in(self, folder: Folder) -> str:
        return self.setup if isinstance(self.setup, str) else self.setup(folder)

    def checks_in(self, folder: Folder) -> Iterable[str]:
        return [self.check] if isinstance(self.check, str) else self.check(folder)


class Ecosystem(Struct, frozen=True, kw_only=True):
    """A language or build system, such as Python or Make, and how its projects are recognised."""

    name: str
    manifests: tuple[str, ...]
    """A folder with one of these files is a project. The top folder needs only a tool's file."""
    tools: tuple[Tool, ...]
    """The first that applies is taken."""
    runner: str
    """A regular expression that matches a script's line which runs this ecosystem's tests."""
    workspace: str | None = ""
    """If a project's manifests match this regular expression, it installs the projects below it.

    With '' it always does, and with None it never does.
    """
    tests_members: bool = True
    """Whether its check then runs their tests too."""
    tests: tuple[str, ...] = ()
    """The files that the runner takes for tests, wherever they are."""


def _make_checks(folder: Folder) -> Iterator[str]:
    rules = make_rules(folder)
    phony = " ".join(rules.get(".PHONY", ())).split()
    for target in ("test", "check", "tests", "test-unit", "unit-test"):
        if target in rules:
            # Without -B, a file or folder of the target's name would keep the recipe from running.
            yield f"make {target}" if target in phony else f"make -B {target}"


def _node_checks(manager: str, folder: Folder) -> Iterator[str]:
    scripts = package_scripts(folder)
    if "test" in scripts:
        yield "bun run test" if manager == "bun" else f"{manager} test"  # Bun has its own `test`
    for name in filter(_UNIT_SCRIPT.fullmatch, scripts):
        yield f"{manager} run {name}"


def _node_linters(manager: str, folder: Folder) -> Iterator[str]:
    for name in filter(_LINT_SCRIPT.fullmatch, package_scripts(folder)):
        yield f"{manager} run {name}"


def _node(file: str, setup: str) -> Tool:
    manager = setup.partition(" ")[0]
    programs = manager if manager == "bun" else f"{manager} node"
    linters = partial(_node_linters, manager)
    return Tool(file, programs, setup, partial(_node_checks, manager), linters=linters)


def _pip(file: str, having: str = "") -> Tool:
    checks = partial(python.checks, "")
    return Tool(file, "python3", python.pip_setup, checks, having, optional=python.pip_optional)


ECOSYSTEMS: Final = (
    # First, because its recipe often runs the tests of the others.
    Ecosystem(
        name="Make",
        manifests=MAKEFILES,
        tools=tuple(Tool(name, "make", "", _make_checks) for name in MAKEFILES),
        runner=r"\bmake\b.*\b(test|check)",
    ),
    Ecosystem(
        name="Python",
        manifests=("pyproject.toml", "setup.py", "requirements.txt", "Pipfile"),
        tools=(
            Tool("uv.lock", "uv", python.uv_setup, partial(python.checks, "uv")),
            Tool("poetry.lock", "poetry", "poetry install", partial(python.checks, "poetry")),
            Tool("pdm.lock", "pdm", "pdm sync", partial(python.checks, "pdm")),
            Tool("Pipfile.lock", "pipenv", "pipenv sync --dev", partial(python.checks, "pipenv")),
            _pip("pyproject.toml", having=r"\[(project|build-system|tool\.pytest)"),
            _pip("*requirements*.txt"),
            _pip("*.py"),
            _pip("test*/test_*.py"),
        ),
        runner=r"py\.?test|unittest|run_?tests\.py"
        r"|\b(python[\d.]*|coverage run|manage\.py) +(-\w+ +)*\S*test",
        workspace=r"tool\.uv\.workspace",
        tests_members=False,
        tests=("test_*.py", "*_test.py"),
    ),
    Ecosystem(
        name="JavaScript",
        manifests=("package.json", "pnpm-workspace.yaml", "deno.json*"),
        tools=(
            _node("pnpm-lock.yaml", "pnpm install --frozen-lockfile"),
            _node(".yarnrc.yml", "yarn install --immutable"),
            _node("yarn.lock", "yarn install --frozen-lockfile"),
            _node("bun.lock*", "bun install --frozen-lockfile"),
            _node("package-lock.json", "npm ci"),
            _node("npm-shrinkwrap.json", "npm ci"),
            _node("package.json", "npm install --no-package-lock"),
            Tool("deno.json*", "deno", "deno install", "deno test --allow-all"),
        ),
        runner=r"\b(jest|vitest|mocha|ava|tape?|(npm|pnpm|yarn|bun|deno|node) .*test)\b",
        workspace=r'(?m)"workspaces?"|^packages:',
        tests=("*.test.*", "*.spec.*"),
    ),
    Ecosystem(
        name="Rust",
        manifests=("Cargo.toml",),
        tools=(
            Tool("Cargo.toml", "cargo", "cargo fetch", "cargo test --workspace", r"\[workspace"),
            Tool("Cargo.toml", "cargo", "cargo fetch", "cargo test"),
        ),
        runner=r"\bcargo .*test",
        workspace=r"\[workspace",
    ),
    Ecosystem(
        name="Go",
        manifests=("go.mod",),
        tools=(Tool("go.mod", "go", "go mod download", "go test ./...", hosts=_GO_HOSTS),),
        runner=r"\bgo +test|gotestsum|ginkgo",
        workspace=None,
        tests=("*_test.go",),
    ),
    Ecosystem(
        name="Java",
        manifests=("pom.xml", "gradlew", "build.gradle*"),
        tools=(
            Tool("pom.xml", "mvn java", "mvn -B -q test-compile", "mvn -B test"),
            Tool("gradlew", "java", f"{_GRADLEW} help", f"{_GRADLEW} test", hosts=_GRADLE_HOSTS),
            Tool("build.gradle*", "gradle java", "", "gradle --no-daemon test"),
        ),
        runner=r"\b(mvn|gradle)w? .*\b(test|verify|check)",
    ),
    Ecosystem(
        name="C",
        manifests=("CMakeLists.txt", "meson.build"),
        tools=(
            Tool(
                "CMakeLists.txt",
                "cmake",
                "cmake -S . -B build-check",
                "cmake --build build-check -j 4"
                " && ctest --test-dir build-check --output-on-failure --no-tests=error",
                having=r"(?i)enable_testing|include *\( *CTest",
            ),
            Tool(
                "meson.build",
                "meson",
                "meson setup build-check",
                "meson test -C build-check --print-errorlogs",
                having=r"\btest *\(|subdir *\(.*test",
            ),
        ),
        runner=r"\bctest\b|\b(meson|ninja|cmake) .*\btest\b",
    ),
    Ecosystem(
        name="Ruby",
        manifests=("Gemfile",),
        tools=(
            Tool(".rspec", "bundle", _BUNDLE, "bundle exec rspec"),
            Tool("Rakefile", "bundle", _BUNDLE, "bundle exec rake test", "TestTask|Rails"),
        ),
        runner=r"\b(rspec|rake|rails test)\b",
        workspace=None,
        tests=("*_spec.rb", "*_test.rb"),
    ),
    Ecosystem(
        name=".NET",
        manifests=("*.sln", "*.slnx"),
        tools=(Tool("*.sln*", "dotnet", "dotnet restore", "dotnet test", r"Tests?\.[cf]sproj"),),
        runner=r"\bdotnet +test",
    ),
)
