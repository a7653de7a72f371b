"""Commands in a closed sandbox. All that they connect to are this file's loopback listeners."""

import asyncio
import json
import os
import re
import shutil
import sys
from pathlib import Path

import pytest
import yaml

from crewlet import Node
from crewlet.agents.services import agents_of
from crewlet.agents.turn_workspace import workspace_for
from crewlet.broker.coordination.store import LEASES, lease_key
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.turns.context import fence_of
from tests.agents.programs.company import until
from tests.agents.workspaces.conftest import needs_bwrap, person, sh
from tests.agents.workspaces.git_server import BASIC, TOKEN, serving
from tests.agents.workspaces.test_model_seat import Seat
from tests.node.operated import Operated

pytestmark = pytest.mark.real

GUIDE = Path(__file__).parents[3] / "docs/reference/sandbox.md"

REACH = """
import http.client, os, sys, urllib.parse
proxy = urllib.parse.urlsplit(os.environ["https_proxy"]).netloc
for way, host in zip(sys.argv[1::2], sys.argv[2::2]):
    client = http.client.HTTPConnection(host if way == "direct" else proxy)
    if way == "tunnel":
        client.set_tunnel(host)
    try:
        client.request("POST", f"http://{host}/" if way == "plain" else "/", b"body")
        print(client.getresponse().status)
    except OSError as error:
        print("403" if "403" in str(error) else "closed")
"""


@pytest.fixture(autouse=True)
def no_proxy_of_the_machine(monkeypatch) -> None:
    for name in [one for one in os.environ if one.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


class Turns:
    """Runs a script once for each of `tasks`, or until its seat is held."""

    def __init__(self, home, script, *, tasks=1, **workspace) -> None:
        self.answers, self.refused, self.held = [], [], ""
        dev = {"name": "Dev", "workspace": workspace}
        dev |= {"handler": {"command": ["sh", "-c", f"exec 2>&1; {script}; true"]}}
        company = parse_company(json.dumps({"name": "A", "roles": [dev]}), env={"T": TOKEN})
        broker = MemoryBroker().client("n1")
        places = {"folder": home, "data": home / "data"}
        asyncio.run(self._run(Node(company, broker=broker, web=False, **places), tasks))
        self.said = "\n".join(self.answers)

    async def _run(self, node, tasks) -> None:
        outcomes = []

        async def ended():
            assert "nak" not in outcomes, "a turn has used an attempt"
            return len(self.answers) == tasks or await node.holds_of("dev")

        def heard(_, event) -> None:
            outcomes.append(event.value("outcome", str, ""))
            if event.type == "sandbox_access_refused":
                self.refused.append(event.value("fix", str, ""))

        node.on_answer(lambda _, answer: self.answers.append(answer))
        async with node:
            node.queue.add_listener(heard)
            for _ in range(tasks):
                await node.send("dev", "work")
            await until(ended)
            if len(self.answers) < tasks:
                self.held = json.dumps(await Operated(node).ask("why", handle="dev"))


def remote(site) -> dict:
    return {"repo": f"{site}/origin.git", "token": "${T}"}


@pytest.mark.quick
@needs_bwrap
@pytest.mark.certifies(363)
def test_a_command_reaches_only_listed_hosts(tmp_path, site) -> None:
    with serving(tmp_path) as unlisted:
        listed, other = (url.removeprefix("http://") for url in (site, unlisted))
        by_name = other.replace("127.0.0.1", "127.0.0.0x1")  # a name to all but the resolver
        ways = f"tunnel {listed} plain {listed} direct {listed} direct {other}"
        ways += f" tunnel {other} plain {other}"
        (tmp_path / "reach.py").write_text(REACH)
        script = f"{sys.executable} -S {tmp_path}/reach.py {ways} tunnel {by_name}"
        turns = Turns(tmp_path, script, network=[listed, by_name], read=["reach.py"])
    assert turns.said.split() == ["401", "401", "401", "closed", "403", "403", "403"]
    assert turns.refused[0] == f'add "{other}" to `workspace.network`'
    assert len(turns.refused) == 2 and "not public" in turns.refused[1]


PUSHES = """
head -c 2000000 /dev/urandom > big; git add big; git commit -qm Mended; git push -q
git push origin HEAD:trunk HEAD:crewlet/dev/second; git push -q origin :trunk
git fetch -q && echo got
env; cat .git/config"""


def check_pushes(turns, origin) -> None:
    assert not turns.held
    assert "[remote rejected] HEAD -> trunk (crewlet: trunk is not allowed" in turns.said
    assert "\ngot\n" in turns.said and turns.refused == ['add "trunk" to `workspace.push`']
    branches = sh(origin, "git for-each-ref --format='%(subject) %(refname:short)'").split("\n")
    assert len(branches) == 2 and branches[0].startswith("Mended crewlet/dev/task-")
    assert branches[1] == "first trunk"
    assert TOKEN not in turns.said and BASIC[6:] not in turns.said
    assert "CREWLET_GIT_TOKEN" not in turns.said and "extraHeader" not in turns.said


@pytest.mark.certifies(364)
@pytest.mark.parametrize(
    "keys",
    [
        {"push": ["crewlet/{seat}/*"], "sandbox": "off"},
        pytest.param({"network": [], "read": []}, marks=needs_bwrap),
    ],
    ids=["unconfined", "closed"],
)
def test_a_command_pushes_only_its_own_branches(tmp_path, origin, site, keys) -> None:
    check_pushes(Turns(tmp_path, PUSHES.strip(), **remote(site), **keys), origin)


@needs_bwrap
@pytest.mark.certifies(364)
def test_the_same_holds_for_a_repository_on_this_machine(tmp_path, origin) -> None:
    origin = origin.rename(tmp_path / "my app.git")
    around = f"git push 'file://{origin}' HEAD:trunk; touch '{origin}/refs/heads/x'"
    turns = Turns(tmp_path, f"{PUSHES.strip()}; {around}", repo=origin.name, network=[], read=[])
    check_pushes(turns, origin)
    assert not (origin / "refs/heads/x").exists()


@needs_bwrap
def test_a_local_repository_with_a_working_tree_runs_its_hooks(tmp_path, origin) -> None:
    hook = tmp_path / "seed/.git/hooks/update"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text('#!/bin/sh\necho "judging $1"; [ "$1" != refs/heads/crewlet/dev/no ]\n')
    hook.chmod(0o755)
    script = "git push origin HEAD:crewlet/dev/yes HEAD:crewlet/dev/no"
    turns = Turns(tmp_path, script, repo="seed", network=[])
    assert "judging refs/heads/crewlet/dev/no" in turns.said and "hook declined" in turns.said
    assert sh(tmp_path / "seed", "git branch --list 'crewlet/*'") == "crewlet/dev/yes"


def test_the_token_is_added_for_one_repository(tmp_path, origin, site) -> None:
    sh(tmp_path, "cp -r origin.git origin-2.git")
    climb = "$(git ls-remote --get-url)/%2e%2e/origin-2.git"
    wrong_secret = "$(git ls-remote --get-url | sed -E 's,/[0-9a-f]{32}/,/0/,')"
    urls = (f"{site}/origin-2.git", climb, wrong_secret)
    script = "; ".join(f"git ls-remote {url}" for url in urls)
    said = Turns(tmp_path, script, **remote(site), push=[], sandbox="off").said
    assert "refs/heads" not in said
    assert all(text in said for text in ("seat's repository is", "not a path of", "no such path"))


@needs_bwrap
@pytest.mark.skipif(not shutil.which("git-lfs"), reason="needs git-lfs")
@pytest.mark.long
def test_lfs_files_go_through_the_gateway(tmp_path, origin, site) -> None:
    script = (
        "git lfs install --local; git lfs track '*.bin'; echo large > a.bin; git add .; "
        "git commit -qm Large; git push -q; rm -r .git/lfs/objects a.bin; git checkout -q a.bin; "
        "echo; cat a.bin"
    )
    assert Turns(tmp_path, script, **remote(site), network=[]).said.endswith("\nlarge")


@pytest.mark.quick
@needs_bwrap
@pytest.mark.certifies(365)
def test_with_read_a_command_sees_only_what_is_listed(tmp_path, origin, monkeypatch) -> None:
    sh(
        tmp_path,
        "mkdir -p home/v1 data/other; ln -s v1 home/tools; "
        "for f in home/key home/tools/x y data/other/z; do echo $f > $f; done",
    )
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    script = f"cat README; cd {tmp_path}; cat home/key home/tools/x y data/other/z 2>&-"
    is_in_system_folder = str(GUIDE).startswith(("/opt/", "/usr/"))  # each sandbox sees those
    script += f"; ls /var/log {'' if is_in_system_folder else GUIDE} 2>&-"
    said = Turns(tmp_path, script, repo="origin.git", read=["~/tools"]).said
    assert said.split() == ["hello", "home/tools/x"]


@needs_bwrap
@pytest.mark.certifies(365)
@pytest.mark.parametrize(("home", "repo"), [(".", "seed"), ("seed", ".")])
def test_of_your_own_checkout_a_command_sees_only_tools_and_what_is_listed(
    tmp_path, origin, home, repo, monkeypatch
) -> None:
    own = tmp_path / "seed"
    sh(
        own,
        "echo key > .env.local; echo listed > rows; "
        f"{sys.executable} -m venv --without-pip .venv; "
        "mkdir -p node_modules/.bin node_modules/lint; cd node_modules; "
        "echo 'echo linted' > lint/run; chmod +x lint/run; ln -s ../lint/run .bin/lint",
    )
    monkeypatch.setenv("PATH", f"{own}/.venv/bin:{own}/node_modules/.bin", prepend=":")
    script = "git fetch -q && git push -q origin HEAD:refs/heads/crewlet/dev/new && echo pushed"
    script += "; lint; python -c 'import sys; print(sys.prefix)'"
    script += f"; cd {own}; cat .env.local README rows 2>&-"
    said = Turns(tmp_path / home, script, repo=repo, read=[f"{repo}/rows"]).said
    assert said.split() == ["pushed", "linted", f"{own}/.venv", "listed"]


@needs_bwrap
@pytest.mark.certifies(365)
@pytest.mark.parametrize(
    "layout",
    [
        "git -C seed worktree add -q ../own",
        "git clone -q --separate-git-dir=elsewhere seed own",
        "git clone -q --bare seed own/.bare; echo 'gitdir: ./.bare' > own/.git",
        "git clone -q seed own; mv own/.git own/.data; ln -s .data own/.git",
    ],
)
def test_git_finds_the_data_of_your_checkout_wherever_it_is(tmp_path, origin, layout) -> None:
    sh(tmp_path, f"{layout}; echo key > own/.env.local; echo key > seed/.env.local")
    script = "git fetch -q && git push -q origin HEAD:refs/heads/crewlet/dev/new && echo pushed"
    script += f"; cat {tmp_path}/*/.env.local 2>&-"
    assert Turns(tmp_path, script, repo="own").said.split() == ["pushed"]


@needs_bwrap
@pytest.mark.certifies(365)
def test_a_command_is_ended_at_its_limits(tmp_path, origin) -> None:
    hungry = f"{sys.executable} -Sc 'import signal; x = b\"x\" * 2**26; signal.pause()'"
    many = "for n in $(seq 30); do sleep 99 & done; wait"
    calls = [("run", {"command": one, "timeout_s": 20}) for one in (hungry, many, "echo fine")]
    memory, processes, fine = Seat(tmp_path, *calls, memory_mb=48, processes=20).work()
    assert "raise `workspace.memory_mb`" in memory and "exit code 137" in memory
    assert "raise `workspace.processes`" in processes and fine == "fine\n[exit code 0]"


@pytest.mark.quick
@needs_bwrap
@pytest.mark.long
def test_a_models_commands_have_no_way_to_push(tmp_path, origin, site) -> None:
    calls = ("run", {"command": "git push origin HEAD:trunk"}), ("push", {"message": "m"})
    ran, pushed = Seat(tmp_path, *calls, **remote(site), network=[], push=["other"]).work()
    assert "exit code 128" in ran and "to `workspace.push`" in pushed


@needs_bwrap
def test_setup_runs_once_in_a_checkout(tmp_path, origin) -> None:
    keys = {"repo": "origin.git", "per": "seat", "setup": "echo made >> deps"}
    assert Turns(tmp_path, "cat deps", tasks=2, **keys).answers == ["made", "made"]


@needs_bwrap
@pytest.mark.long
def test_a_turn_is_told_if_setup_fails_on_its_own_commits(tmp_path, origin) -> None:
    person(origin, "git rm -q README; git commit -qm x; git push -q origin HEAD:crewlet/dev/work")
    keys = {"repo": "origin.git", "per": "seat", "setup": "cat README"}
    assert (
        "setup` failed with exit 1" in Turns(tmp_path, "echo $CREWLET_WORKSPACE_NOTES", **keys).said
    )


@needs_bwrap
@pytest.mark.certifies(366)
@pytest.mark.parametrize(
    ("keys", "remedy"),
    [
        ({"setup": "echo no compiler; false\ntrue"}, "no compiler"),
        ({"setup": "git ls-remote https://a.invalid 2>&-", "network": []}, "a.invalid was refused"),
        ({"read": ["missing"]}, "files that exist"),
        ({"wrapper": ["no-such-engine", "{path}:{mode}"]}, "install it"),
        ({"wrapper": ["false", "{path}:{mode}"]}, "check `workspace.wrapper`"),
        ({"wrapper": ["true", "{path}:{mode}"], "read": ["."]}, "narrower path"),
    ],
)
def test_a_wrong_sandbox_holds_the_seat(tmp_path, origin, keys, remedy) -> None:
    turns = Turns(tmp_path, "echo ran", repo="origin.git", **keys)
    assert remedy in turns.held and not turns.answers


@needs_bwrap
@pytest.mark.parametrize("engine", ["docker", pytest.param("podman", marks=pytest.mark.long)])
def test_the_guides_container_lists_work(tmp_path, origin, site, engine) -> None:
    _, *words = yaml.safe_load(re.search(rf"\[{engine}, run,.*?\]", GUIDE.read_text(), re.S)[0])
    wrapper = [sys.executable, "-S", str(Path(__file__).with_name("engine.py")), engine, *words]
    turns = Turns(tmp_path, PUSHES.strip(), **remote(site), network=[], wrapper=wrapper)
    check_pushes(turns, origin)
    assert "CREWLET_SEAT=dev" in turns.said


@pytest.mark.certifies(367)
def test_a_node_that_lost_the_seat_forwards_nothing(tmp_path, origin, site) -> None:
    """A Python handler's git goes through the gateway too."""
    seen = []

    async def turn(turn):
        async with workspace_for(turn) as workspace:
            push = "git push origin HEAD:refs/heads/{} 2>&1 || true"
            await asyncio.to_thread(sh, workspace.path, push.format("before"), workspace.env)
            store, key = agents_of(turn).store, lease_key(fence_of(turn).resource)
            lease = await store.get(LEASES, key)
            await store.update(LEASES, key, lease.value, lease.revision)
            seen.append(
                await asyncio.to_thread(sh, workspace.path, push.format("after"), workspace.env)
            )

    async def main() -> None:
        dev = {"name": "Dev", "workspace": {**remote(site), "push": ["*"]}}
        company = parse_company(json.dumps({"name": "A", "roles": [dev]}), env={"T": TOKEN})
        broker = MemoryBroker().client("n1")
        async with Node(company, turn=turn, broker=broker, web=False, data=tmp_path / "d") as node:
            await node.send("dev", "work")
            await until(lambda: asyncio.sleep(0, seen), 20)

    asyncio.run(main())
    assert "the seat has moved" in seen[0]
    assert sh(origin, "git branch --format='%(refname:short)'").split() == ["before", "trunk"]
