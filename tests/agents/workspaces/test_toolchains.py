"""The tools of the node's user work in a closed sandbox, and keep their downloads."""

import asyncio
import os
import shutil
import sys
from pathlib import Path
from unittest.mock import patch

import pytest

from actors import syscalls
from actors.system import SystemClock
from benchmarks.task_projects import HOST, serving
from crewlet.agents.gateway import tunnel
from crewlet.agents.workspaces.sandbox import caches, toolchains
from tests.agents.workspaces.conftest import needs_bwrap, person, sh
from tests.agents.workspaces.test_model_seat import Seat
from tests.agents.workspaces.test_reported_work import COMMIT, PUSH, lines, run
from tests.node.operated import Operated

pytestmark = [pytest.mark.real, needs_bwrap]

CLOSED = {"network": [], "read": []}
OK = "\n[exit code 0]"


def program(path, script):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


@pytest.mark.parametrize("command", ["cargo --version", "pyenv exec python -V", "go version"])
def test_an_installed_tool_says_the_same_as_outside(tmp_path, origin, command):
    if not shutil.which(tool := command.split()[0]):
        pytest.skip(f"{tool} is not installed")
    assert Seat(tmp_path, run(command), **CLOSED).work() == [sh(tmp_path, command) + OK]


@pytest.mark.certifies(365)
def test_tools_in_the_home_work_and_its_other_files_stay_hidden(tmp_path, origin, monkeypatch):
    home = tmp_path / "home"
    program(home / ".rbenv/shims/ruby", "cat $RBENV_ROOT/version")
    program(home / "pipx/poetry/bin/poetry", f"cat {home}/pipx/poetry/lib/code")
    program(home / "sdk/go/bin/go", f"cat {home}/sdk/go/VERSION")
    sh(
        home,
        "mkdir -p .local/bin .local/share pipx/poetry/lib sdk/go/pkg/tool;"
        "echo 1 > .rbenv/version; echo 2 > pipx/poetry/lib/code; echo 3 > sdk/go/VERSION;"
        "echo 4 > ca.pem; echo private | tee notes .local/share/notes pipx/poetry/notes;"
        "touch pipx/poetry/pyvenv.cfg; ln -s ../../pipx/poetry/bin/poetry .local/bin/",
    )
    folders = [Path(sys.prefix, "bin"), *(home / n for n in (".rbenv/shims", ".local/bin"))]
    monkeypatch.setenv("PATH", ":".join(map(str, [*folders, home / "sdk/go/bin", "/usr/bin:/bin"])))
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("PIP_CERT", str(home / "ca.pem"))
    monkeypatch.delenv("RBENV_ROOT", raising=False)
    tools, notes, path = Seat(
        tmp_path,
        run("ruby; poetry; go; cat $PIP_CERT"),
        run(f"find {home} -name notes"),
        run("echo $PATH"),
        **CLOSED,
    ).work()
    assert (tools, notes) == (f"1\n2\n3\n4{OK}", OK.strip())
    assert path.split(":")[0].endswith("/.venv/bin") and f"{sys.prefix}/bin:" not in path


@pytest.mark.parametrize(
    ("on_path", "needed"),
    [
        ("brew/bin", "brew/opt/zlib/data"),
        ("brew/opt/tool/bin", "brew/opt/zlib/data"),
        ("bin", "brew/opt/zlib/data"),
        ("unpacked/bin", "unpacked/share/tool-3.1/data"),
        (".local/bin", "unpacked/lib/data"),
    ],
)
def test_a_tool_finds_the_rest_of_its_installation(tmp_path, origin, monkeypatch, on_path, needed):
    home = tmp_path / "home"
    for prefix in ("brew/Cellar/tool/1", "unpacked"):
        program(home / prefix / "bin/tool", f"cat {home / needed}; find {home} -name notes")
    sh(
        home,
        "mkdir -p bin .local/bin brew/bin brew/opt brew/var brew/Cellar/zlib/1;"
        "mkdir -p unpacked/lib unpacked/share/tool-3.1; touch brew/var/notes unpacked/share/notes;"
        "ln -s ../Cellar/zlib/1 brew/opt/zlib; ln -s ../Cellar/tool/1 brew/opt/tool;"
        "ln -s ../Cellar/tool/1/bin/tool brew/bin; ln -s ../brew/bin/tool bin;"
        f"ln -s ../../unpacked/bin/tool .local/bin; echo found > {needed}",
    )
    monkeypatch.setenv("PATH", f"{home / on_path}:/usr/bin:/bin")
    monkeypatch.setenv("HOME", str(home))
    assert Seat(tmp_path, run("tool"), **CLOSED).work() == [f"found{OK}"]


def test_a_large_folder_on_the_path_costs_no_call_for_each_file(tmp_path, monkeypatch):
    sh(tmp_path, "seq 500 | xargs touch")
    monkeypatch.setenv("PATH", str(tmp_path))
    with patch("os.stat", wraps=os.stat) as stat, patch("os.lstat", wraps=os.lstat) as lstat:
        toolchains.installed()
    assert stat.call_count + lstat.call_count < 50


@pytest.mark.skipif(not shutil.which("mvn"), reason="Maven is missing")
def test_maven_reaches_a_listed_registry(tmp_path, origin, monkeypatch):
    monkeypatch.setattr(tunnel, "_resolve", lambda host, port: asyncio.sleep(0, [HOST]))
    monkeypatch.setenv("no_proxy", "*")
    start = "<project><modelVersion>4.0.0</modelVersion><packaging>pom</packaging>"
    parent = "<groupId>a</groupId><artifactId>parent</artifactId><version>1</version>"
    (tmp_path / "parent-1.pom").write_text(f"{start}{parent}</project>")
    pom = f"{start}<parent>{parent}</parent><artifactId>app</artifactId></project>"
    with serving(tmp_path) as registry:
        host = f"mirror.test:{registry.server_port}"
        mirror = f"<mirror><id>m</id><mirrorOf>central</mirrorOf><url>http://{host}</url></mirror>"
        files = (
            f"echo '{pom}' > pom.xml; echo '<settings><mirrors>{mirror}</mirrors></settings>' >s"
        )
        build = run(f"{files}; mvn -B -s s validate && ls $XDG_CACHE_HOME/maven/a")
        (result,) = Seat(tmp_path, build, network=[host, registry.address], read=[]).work()
    assert result.endswith(f"parent{OK}"), result


def test_apples_tools_are_found_without_xcrun(tmp_path, monkeypatch):
    app = "/Applications/Xcode-beta.app"
    program(tmp_path / "xcrun", f"echo {app}/Contents/Developer/usr/bin/$2")
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin")
    monkeypatch.setattr(syscalls, "MACOS", True)
    assert f"{app}/Contents/Developer/usr/bin:/usr/bin" in toolchains.search_path()
    assert Path(app) in toolchains.installed()


@pytest.mark.certifies(824)
def test_tasks_share_their_seats_cache_and_an_outsiders_turn_has_none(tmp_path, origin):
    count = "mkdir -p $npm_config_cache; cd $npm_config_cache; echo >> n; wc -l < n"
    seat = Seat(tmp_path, run(count), tools="all", **CLOSED)
    seat.vendor.script *= 3

    async def main():
        async with seat.running(web=True) as node:
            for _ in range(2):
                await node.request("dev", "fix it")
            await Operated(node).ask("webhook.test", source="github", assignee="dev", sender="eve")
            for _ in range(3):
                await seat.answers.get()

    asyncio.run(main())
    assert [one.messages[-1]["text"] for one in seat.vendor.seen[1:6:2]] == [n + OK for n in "121"]


@pytest.mark.certifies(824)
def test_only_setup_on_the_base_writes_the_cache_of_checks(tmp_path, origin):
    person(origin, f"echo base > name; {COMMIT}; git push -q")
    keys = {"setup": "cat name >> $XDG_CACHE_HOME/log"}
    keys["check"] = 'test "$(echo $(cat $XDG_CACHE_HOME/log))" = "base $(cat name)"'
    first = run("echo one | tee name $XDG_CACHE_HOME/log")
    seat = Seat(tmp_path, first, PUSH, run("echo two > name"), PUSH, **keys)
    seat.vendor.script.insert(2, "done")
    assert [line[:12] for line in lines(seat, tasks=2)] == ["Check passed"] * 2
    assert (tmp_path / "data/workspaces/caches/dev/check/log").read_text() == "base\n"


@pytest.mark.certifies(824)
def test_a_cache_loses_its_largest_tool_once_it_is_not_in_use(tmp_path, monkeypatch):
    monkeypatch.setattr(caches, "MAX_BYTES", 100_000)
    kept = caches.Caches(tmp_path / "caches", SystemClock(), lambda handle: False)
    with kept.open("dev", "seat") as cache:
        sh(cache, "mkdir -p go/x pip; seq 99999 > go/x/a; chmod 500 go/x; seq 999 > pip/a")
        (cache / "pip/link").symlink_to(tmp_path)
        asyncio.run(kept.trim())
        assert (cache / "go/x/a").exists()
    with kept.open("dev", "seat"), kept.open("qa", "seat") as other:
        assert [one.name for one in cache.iterdir()] == ["pip"] and not any(other.iterdir())
    os.utime(caches.stamp_of(cache), (0, 0))
    asyncio.run(kept.trim())
    assert sh(cache.parent, "find . | sort").split() == [".", "./seat", "./seat.stamp"]
