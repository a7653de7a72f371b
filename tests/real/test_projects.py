"""An item merges in a project of each toolchain, with the file that `init` writes.

The projects have no packages of others, because `make real` has no network.
`python -m benchmarks task` installs real ones."""

import contextlib
import os
import shutil
from pathlib import Path

import pytest

from crewlet.cli.app import run as crewlet
from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.defaults.acme import Acme
from tests.defaults.conftest import folder, vendor  # noqa: F401
from tests.features.landing.checks.shop import Shop, make_repository, mend, work
from tests.real.parts import need
from tests.real.test_plain_handlers import restart  # noqa: F401

pytestmark = [pytest.mark.real, needs_bwrap, pytest.mark.timeout(600)]

RUSTUP = Path(os.environ.get("RUSTUP_HOME") or Path.home() / ".rustup")
NODE_TEST = """import { test } from "node:test"; import assert from "node:assert";
import { sum } from "./sum.js"; test("sum", () => assert.equal(sum(1, 2), 3));"""
NODE = {
    "package.json": '{"name": "app", "type": "module", "scripts": {"test": "node --test"}}',
    "sum.js": "export const sum = (a, b) => a + b;",
    "sum.test.js": NODE_TEST,
}
PYTHON = {
    "pyproject.toml": '[project]\nname = "app"\nversion = "1"\nrequires-python = ">=3.9"',
    "sums.py": "def total(a, b):\n    return a + b",
    "test_sums.py": "import unittest, sums\n\nclass Sums(unittest.TestCase):\n"
    "    def test_total(self):\n        assert sums.total(1, 2) == 3",
}
GO = {
    "go.mod": "module example.org/app\n\ngo 1.22",
    "sum.go": "package app\n\nfunc Sum(a, b int) int { return a + b }",
    "sum_test.go": 'package app\n\nimport "testing"\n\n'
    "func TestSum(t *testing.T) {\n\tif Sum(1, 2) != 3 {\n\t\tt.Fail()\n\t}\n}",
}
RUST = {
    "Cargo.toml": '[package]\nname = "app"\nversion = "0.1.0"\nedition = "2021"',
    "src/lib.rs": "pub fn sum(a: i32, b: i32) -> i32 { a + b }",
    "tests/sum.rs": "#[test]\nfn sums() { assert_eq!(app::sum(1, 2), 3) }",
}
DENO = {
    "deno.json": "{}",
    "sum.ts": "export const sum = (a: number, b: number) => a + b;",
    "sum_test.ts": 'import { sum } from "./sum.ts";\n'
    'Deno.test("sum", () => { if (sum(1, 2) !== 3) throw new Error("wrong"); });',
}
DEBIAN_MAVEN = Path("/usr/share/maven-repo")
PLUGINS = {"compiler": "3.10.1", "resources": "3.3.0", "surefire": "2.22.3"}
PLUGIN = "<plugin><artifactId>maven-{}-plugin</artifactId><version>{}</version></plugin>"
MAVEN = {
    ".mvn/maven.config": "--settings=.mvn/settings.xml",
    ".mvn/settings.xml": "<settings><mirrors><mirror><id>debian</id><mirrorOf>*</mirrorOf>"
    f"<url>{DEBIAN_MAVEN.as_uri()}</url></mirror></mirrors></settings>",
    "pom.xml": "<project><modelVersion>4.0.0</modelVersion>"
    "<groupId>a</groupId><artifactId>app</artifactId><version>1</version>"
    "<dependencies><dependency><groupId>junit</groupId><artifactId>junit</artifactId>"
    "<version>4.x</version><scope>test</scope></dependency></dependencies><build><plugins>"
    f"{''.join(PLUGIN.format(*one) for one in PLUGINS.items())}</plugins></build></project>",
    "src/main/java/Sum.java": "class Sum { static int of(int a, int b) { return a + b; } }",
    "src/test/java/SumTest.java": "public class SumTest { @org.junit.Test\n"
    "public void sums() { org.junit.Assert.assertEquals(3, Sum.of(1, 2)); } }",
}
DATABASE = {
    "Makefile": 'test:\n\ttest "$$(psql -h localhost -p {port} -Ushop -XAtf sum.sql postgres)" = 3',
    "sum.sql": "select a + b from (select min(id) a, max(id) - 1 b from orders) ends",
}


class Project(Acme):
    def __init__(self, folder, vendor, files, lock):  # noqa: F811
        Shop.__init__(self, folder, vendor, {})
        (folder / "company.yaml").unlink()
        make_repository(app := folder / "app", "")
        for name, text in files.items():
            (app / name).parent.mkdir(parents=True, exist_ok=True)
            (app / name).write_text(f"{text}\n")
        (app / ".gitignore").write_text("node_modules\n.venv\n__pycache__\ntarget\n")
        sh(app, f"rm check.sh; {lock} && git add . && git commit -qm Project")
        with contextlib.chdir(folder):
            words = ["init", "-y", "--repo", "app", "--person", "Ada", "--base-url", vendor.url]
            assert crewlet(words) == 0
        self.use(None)

    def merges_only_the_mended(self, source):
        """Only a failed check makes the model go on to its second edit."""
        wrong = work(f"sed -i 's/a + b/a - b/' {source}")
        key = self.file("dev", *wrong, *mend(f"sed -i 's/a - b/b + a/' {source}"))
        self.wait(lambda: self.events(key, "agent_turn_completed"), 400)
        self.command("approve", key)
        self.reaches(key, "done")
        assert "b + a" in self.git("app", f"git show main:{source}")


def use_programs(part, monkeypatch):
    monkeypatch.setenv("PATH", f"{need(part) / 'bin'}:{os.environ['PATH']}")


@pytest.mark.certifies(3203)
@pytest.mark.parametrize(
    ("files", "lock", "source"),
    [
        pytest.param(PYTHON, "uv lock --offline", "sums.py", id="uv"),
        pytest.param(NODE, "npm install --offline", "sum.js", id="npm"),
        pytest.param(NODE, "pnpm install --offline", "sum.js", id="pnpm"),
        pytest.param(GO, "true", "sum.go", id="go"),
        pytest.param(DENO, "true", "sum.ts", id="deno"),
        pytest.param(RUST, "cargo generate-lockfile --offline", "src/lib.rs", id="rust"),
    ],
)
def test_an_item_merges(folder, vendor, monkeypatch, files, lock, source):  # noqa: F811
    use_programs("toolchains", monkeypatch)
    use_programs("pnpm", monkeypatch)
    if files is RUST:
        if not shutil.which("cargo"):
            pytest.skip("cargo is not on the PATH")
        monkeypatch.setenv("RUSTUP_HOME", str(RUSTUP))  # the test has another home
    with Project(folder, vendor, files, lock) as project:
        project.merges_only_the_mended(source)


@pytest.mark.certifies(3203)
@pytest.mark.skipif(
    not (DEBIAN_MAVEN / "org/apache/maven/plugins/maven-surefire-plugin").exists(),
    reason="needs Debian's maven, junit4, libsurefire-java, libmaven-compiler-plugin-java "
    "and libmaven-resources-plugin-java",
)
def test_an_item_merges_with_maven(folder, vendor):  # noqa: F811
    with Project(folder, vendor, MAVEN, "true") as project:
        project.merges_only_the_mended("src/main/java/Sum.java")


@pytest.mark.certifies(3200)
def test_a_check_reaches_the_listed_database(restart, folder, vendor, monkeypatch):  # noqa: F811
    use_programs("postgresql", monkeypatch)
    port = os.environ["PGPORT"]
    files = {name: text.format(port=port) for name, text in DATABASE.items()}
    project = Project(folder, vendor, files, "true")
    file = folder / "company.yaml"
    listed = f'\nworkspace:\n  network: ["localhost:{port}"]\n'
    lines = [line for line in file.read_text().splitlines() if not line.startswith("  network:")]
    start = next(at for at, line in enumerate(lines) if line.startswith("workspace:"))
    file.write_text("\n".join(lines[:start]) + listed + "\n".join(lines[start + 1 :]))
    with project:
        project.merges_only_the_mended("sum.sql")
