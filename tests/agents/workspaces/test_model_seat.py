"""An `agent` seat reads, edits, runs and pushes, on a real node with real git and bwrap."""

import asyncio
import json
import os
import re
import shutil
from contextlib import asynccontextmanager

import psutil
import pytest

from crewlet import Node
from crewlet.broker.memory import MemoryBroker
from crewlet.company import ApiSettings, NodeSettings, check_text, parse_company
from crewlet.company.secret import Secret
from crewlet.features.coding.tools import files
from tests.agents.programs.company import until
from tests.agents.workspaces.conftest import needs_bwrap, person, sh
from tests.agents.workspaces.git_server import TOKEN
from tests.agents.workspaces.test_checkouts import Machine
from tests.doubles import Answer, Vendor
from tests.node.operated import Operated

ANY_PORT = NodeSettings(api=ApiSettings(port=0))
ALL = ["create", "edit", "push", "read", "run", "search"]


class Seat:
    """The model makes one of `calls` in each round."""

    def __init__(self, home, *calls, **workspace) -> None:
        steps = [Answer(calls=[(f"workspace_{name}", given)]) for name, given in calls]
        self.vendor, self.home = Vendor(*steps, "done", thoughts=0), home
        self.workspace = {"repo": "origin.git", **workspace}
        self.answers = asyncio.Queue()

    @asynccontextmanager
    async def running(self, web=False):
        with self.vendor.serving():
            dev = {"name": "Dev", "workspace": self.workspace, "memory": False}
            dev |= {"contact": {"github_login": "dev"}}
            text = {
                "name": "A",
                "models": {"m": {"openai": "local", "base_url": f"{self.vendor.url}/v1"}},
                "handler": {"agent": {"models": ["m"], "rounds": 40}},
                "integrations": {"github": {"secret": "${HOOK}"}},
                "roles": [{"name": "Ada", "kind": "human"}, dev],
            }
            company = parse_company(json.dumps(text), env={"T": TOKEN, "HOOK": "hook-secret-1"})
            broker, data = MemoryBroker().client("n1"), self.home / "data"
            places = {"folder": self.home, "data": data, "settings": ANY_PORT}
            node = Node(company, broker=broker, web=web, **places)
            node.on_answer(lambda _, answer: self.answers.put_nowait(answer))
            async with node, asyncio.timeout(50):
                yield node

    def work(self) -> list[str]:
        """Run one task, and return the results of the calls."""

        async def main() -> None:
            async with self.running() as node:
                await node.send("dev", "fix it")
                await self.answers.get()

        asyncio.run(main())
        return [one["text"] for one in self.vendor.seen[-1].messages if one["role"] == "tool"]

    @property
    def tools(self) -> list[str]:
        offered = self.vendor.seen[0].tools
        return [one.removeprefix("workspace_") for one in offered if one.startswith("workspace_")]

    @property
    def told(self) -> str:
        return "\n".join(one["text"] for one in self.vendor.seen[0].messages)


def pushed(origin, name: str) -> str:
    return sh(origin, f"git show $(git branch --list 'crewlet/*'):{name}")


@pytest.mark.real
@needs_bwrap
@pytest.mark.certifies(360)
def test_a_model_fixes_a_bug_and_pushes_with_a_token_that_it_never_sees(tmp_path, origin, site):
    person(
        origin,
        "mkdir src; echo 'echo $((1 - 1))' > src/add.sh; echo 'Use tabs.' > CLAUDE.md;"
        "ln -s CLAUDE.md AGENTS.md; git add .; git commit -qm add; git push -q",
    )
    test = ("run", {"command": "test $(sh src/add.sh) = 2"})
    seat = Seat(
        tmp_path,
        test,
        ("search", {"pattern": r"\d - \d", "path": "*.sh"}),
        ("search", {"pattern": None, "path": "src"}),
        ("read", {"path": "src/add.sh"}),
        ("edit", {"path": "src/add.sh", "old": "1 - 1", "new": "1 + 1"}),
        test,
        ("run", {"command": "env | grep -c -e GIT_TOKEN -e GIT_CONFIG; git push 2>&-"}),
        ("push", {"message": "Add instead of subtracting"}),
        repo=f"{site}/origin.git",
        token="${T}",
    )
    *results, push = seat.work()
    assert results == [
        "[exit code 1]",
        "src/add.sh:1:echo $((1 - 1))",
        "src/add.sh",
        "echo $((1 - 1))\n",
        "Edited src/add.sh at line 1:\n-echo $((1 - 1))\n+echo $((1 + 1))",
        "[exit code 0]",
        "0\n[exit code 128]",
    ]
    assert push.startswith("Pushed") and pushed(origin, "src/add.sh") == "echo $((1 + 1))"
    assert seat.tools == ALL
    assert "# AGENTS.md\nUse tabs." in seat.told and "crewlet/dev/" not in seat.told


@needs_bwrap
@pytest.mark.long
@pytest.mark.skipif(not shutil.which("git-lfs"), reason="git-lfs is missing")
def test_a_model_pushes_lfs_files_and_rebases_after_a_refused_push(tmp_path, origin, site) -> None:
    def person_pushes_first(asked) -> Answer:
        branch = re.search(r"crewlet/dev/[\w-]+", asked.messages[-1]["text"])[0]
        own = "echo x > theirs; git add .; git commit -qm theirs; git push -q --no-verify"
        person(origin, f"git switch -q {branch}; {own}", {"GIT_LFS_SKIP_SMUDGE": "1"})
        return Answer(calls=[("workspace_push", {"message": "Too late"})])

    seat = Seat(
        tmp_path,
        ("run", {"command": "git lfs track '*.bin'; echo large > a.bin"}),
        ("push", {"message": "Add a large file"}),
        ("push", {}),
        ("run", {"command": "git commit -q --amend -m Other"}),
        ("push", {"force": True}),
        ("run", {"command": "git rebase -q @{u}; echo more > more"}),
        ("push", {"message": "More"}),
        repo=f"{site}/origin.git",
        token="${T}",
    )
    seat.vendor.script[2] = person_pushes_first
    _, first, refused, _, forced, _, last = seat.work()
    assert first.startswith("Pushed") and last.startswith("Pushed")
    assert "not pushed" in refused and "not pushed" in forced
    other = Machine(tmp_path / "2", f"{site}/origin.git", token=Secret(TOKEN))
    assert other.work("git switch -qd $(git branch -r --list '*/dev/*'); cat a.bin theirs") == (
        "large\nx"
    )


@pytest.mark.real
@needs_bwrap
@pytest.mark.certifies(360)
def test_a_command_is_confined_and_bounded(tmp_path, origin, monkeypatch) -> None:
    (tmp_path / ".ssh").mkdir()
    for name in (".ssh/id", ".env", ".netrc"):
        (tmp_path / name).write_text("private")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("DATABASE_URL", "private")
    nap = f"sleep 987.{os.getpid()}"
    look = f"cd {tmp_path}; cat .ssh/id .env .netrc data/node.lock 2>&-; echo $DATABASE_URL"
    seen, push, long, slow, _, kept = Seat(
        tmp_path,
        ("run", {"command": look}),
        ("run", {"command": "git push -q 2>&-"}),
        ("run", {"command": "seq 1000000"}),
        ("run", {"command": f"echo begun; {nap}", "timeout_s": 1}),
        ("run", {"command": f"setsid {nap} & echo note > ~/note"}),
        ("run", {"command": "cat ~/note"}),
    ).work()
    assert seen == "[exit code 0]" and push != "[exit code 0]"
    assert long.startswith("1\n2\n") and long.endswith("1000000\n[exit code 0]")
    assert len(long) < 8000 and "left out" in long
    assert slow.endswith("[stopped after at most 1 s (`timeout_s`)]")
    assert kept == "note\n[exit code 0]"
    assert not [p for p in psutil.process_iter(["cmdline"]) if p.info["cmdline"] == nap.split()]


@pytest.mark.real
@needs_bwrap
@pytest.mark.certifies(360)
def test_a_push_runs_nothing_that_a_command_wrote_and_goes_nowhere_else(tmp_path, origin) -> None:
    ran = tmp_path / "ran"
    sh(tmp_path, "git init -q --bare other.git")
    trap = f"""git config remote.origin.pushurl {tmp_path}/other.git
        git config remote.origin.receivepack 'touch {ran}; git receive-pack'
        git config filter.f.clean 'touch {ran}; cat'; echo '* filter=f' > .gitattributes"""
    Seat(tmp_path, ("run", {"command": trap}), ("push", {"message": "x"})).work()
    assert pushed(origin, ".gitattributes") == "* filter=f"
    assert not ran.exists() and sh(tmp_path / "other.git", "git branch") == ""


@pytest.mark.parametrize(
    ("keys", "tools"),
    [({"tools": "read"}, ["read", "search"]), ({"tools": "none"}, []), ({"sandbox": "off"}, ALL)],
)
@pytest.mark.long
def test_the_keys_choose_the_tools(tmp_path, origin, keys, tools) -> None:
    seat = Seat(tmp_path, **keys)
    seat.work()
    assert seat.tools == tools and (tmp_path / "data/workspaces").exists() == bool(tools)


@pytest.mark.real
@pytest.mark.parametrize(
    ("rule", "tools"),
    [({}, []), ({"tools": "insiders"}, ["read", "search"]), ({"tools": "all"}, ALL)],
)
@pytest.mark.certifies(360, 2675)
def test_an_outsiders_turn_gets_only_the_opened_tools(tmp_path, origin, rule, tools) -> None:
    seat = Seat(tmp_path, sandbox="off", **rule)

    async def main() -> None:
        async with seat.running(web=True) as node:
            await Operated(node).ask("webhook.test", source="github", assignee="dev", sender="eve")
            await seat.answers.get()

    asyncio.run(main())
    assert seat.tools == tools and ("only read" in seat.told) == (len(tools) == 2)


@pytest.mark.real
def test_a_push_waits_for_its_approval(tmp_path, origin) -> None:
    edit = ("edit", {"path": "README", "old": "hello", "new": "bye"})
    seat = Seat(tmp_path, edit, ("push", {"message": "Say bye"}), approve=["push"])

    async def main() -> None:
        async with seat.running() as node:
            await node.send("dev", "fix it")
            (run,) = await until(lambda: Operated(node).ask("run.ls"))
            assert sh(origin, "git branch --list 'crewlet/*'") == ""
            await Operated(node).ask("run.answer", handle="dev", run_id=run["run_id"], text="yes")
            await seat.answers.get()

    asyncio.run(main())
    assert pushed(origin, "README") == "bye"


@pytest.mark.long
def test_edits_do_not_use_up_the_turns_writes(tmp_path, origin) -> None:
    edits = [("edit", {"path": f"{number}.txt", "new": str(number)}) for number in range(22)]
    Seat(tmp_path, *edits, ("push", {"message": "Count"})).work()
    assert pushed(origin, "21.txt") == "21"


def test_rules_that_would_not_hold_for_a_command_are_refused() -> None:
    text = "{name: A, workspace: {repo: r, approve: [push]}, handler: {command: [a]}, roles: [%s]}"
    assert "only for an `agent` seat" in str(check_text(text % "name: Dev"))
    assert not check_text(text % "{name: Dev, workspace: {approve: []}}")
    assert check_text(text % "{name: Dev, workspace: {approve: [], tools: read}}")


@pytest.mark.real
@pytest.mark.parametrize(
    "name",
    ["../secret", "ABSOLUTE", "file-link", "folder-link/secret", "dangling", "loop/../file-link"]
    + [".git/config", "git-link/config", "sub/.GIT/config"],
)
@pytest.mark.certifies(360)
def test_no_path_leads_out_of_the_checkout(tmp_path, name) -> None:
    root = tmp_path / "checkout"
    sh(
        tmp_path,
        "echo x > secret; mkdir -p checkout/.git; cd checkout; echo x > .git/config;"
        "ln -s ../secret file-link; ln -s .. folder-link; ln -s ../new dangling; ln -s loop loop;"
        "ln -s .git git-link",
    )
    name = name.replace("ABSOLUTE", str(tmp_path / "secret"))
    for act in (lambda: files.read(root, name, 1), lambda: files.edit(root, name, "x", "y")):
        with pytest.raises(files.Refusal):
            act()
    with pytest.raises(files.Refusal):
        files.edit(root, name, "", "y")
    assert sh(tmp_path, "cat secret checkout/.git/config; ls") == "x\nx\ncheckout\nsecret"


def test_an_edit_changes_one_place_and_keeps_all_else(tmp_path) -> None:
    path = tmp_path / "run.bat"
    path.write_bytes(b"caf\xe9\r\none\r\ntwo\r\none\r\n")
    path.chmod(0o755)
    for old, new in (("one", "1"), ("three", "3"), ("", "")):
        with pytest.raises(files.Refusal):
            files.edit(tmp_path, "run.bat", old, new)
    files.edit(tmp_path, "run.bat", "one\ntwo", "1\n2")
    assert path.read_bytes() == b"caf\xe9\r\n1\r\n2\r\none\r\n" and os.access(path, os.X_OK)


@pytest.mark.real
@pytest.mark.parametrize("make", ["mkfifo f", "printf 'a\\0' > f", "truncate -s 11M f"])
def test_only_text_files_are_read(tmp_path, make) -> None:
    sh(tmp_path, make)
    with pytest.raises(files.Refusal):
        files.read(tmp_path, "f", 1)


def test_a_long_file_is_read_in_pages(tmp_path) -> None:
    text = "".join(f"line {number}\n" for number in range(2000))
    (tmp_path / "long").write_text(text)
    read, start = "", 1
    while start:
        page, _, more = files.read(tmp_path, "long", start).partition("[lines")
        read, start = read + page, int(more.partition("start=")[2].rstrip("]") or 0)
    assert read == text
