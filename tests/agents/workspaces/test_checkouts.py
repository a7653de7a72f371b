"""Checkouts of real repositories in temporary folders."""

import asyncio
import base64
import http.server
import threading
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.service import Workspaces
from crewlet.agents.workspaces.tree import Tree
from crewlet.company.secret import Secret
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import SeatBlocked
from crewlet.turn import Conversation, SeatView, Turn, TurnEvent
from tests.agents.workspaces.conftest import person, sh

pytestmark = pytest.mark.real

COMMIT = "echo x >> fix; git add .; git commit -qm fix"


class Machine:
    """The workspaces of one node."""

    def __init__(self, data: Path, repo: object, **keys) -> None:
        data.mkdir(exist_ok=True)
        self.now = datetime(2026, 1, 1, tzinfo=UTC)
        self.spec = WorkspaceSpec(repo=str(repo), **keys)
        self.service = Workspaces(data, data.parent, SimpleNamespace(now=lambda: self.now))

    def work(self, script: str, conversation: str = "github:octo/app#1", *events) -> str:
        turn = Turn(
            turn_id="t",
            seat=SeatView(handle="dev", name='Dev "One" B', contact={"github_login": "Dev"}),
            company="A",
            conversation=Conversation(conversation_identity=conversation),
            events=events,
        )

        async def main() -> str:
            try:
                async with self.service.open(turn, self.spec) as workspace:
                    self.path = workspace.path
                    self.notes = getattr(workspace, "notes", "")
                    return sh(workspace.path, script, workspace.env)
            finally:
                await self.service.close()

        return asyncio.run(main())

    def sweep(self, days: float) -> None:
        self.now += timedelta(days=days)
        asyncio.run(self.service.sweep())


def test_a_conversation_keeps_its_branch_from_node_to_node(tmp_path, origin) -> None:
    one, two = Machine(tmp_path / "1", "origin.git"), Machine(tmp_path / "2", origin)
    assert one.work(f"{COMMIT}; git push -q; git log -1 --format=%an") == 'Dev "One" B'
    assert one.work("ls", "github:octo/app#2") == "README"
    two.work(f"test -f fix; {COMMIT}; git push -q")
    assert one.work("cat fix") == "x\nx"
    assert len(list(tmp_path.glob("1/workspaces/clones/*"))) == 1


def event(type="external_notification", id="e", **metadata):
    return TurnEvent(
        id=id, type=type, source="github", timestamp=datetime.now(UTC), metadata=metadata
    )


def test_the_seats_own_pull_request_is_worked_on_its_branch(tmp_path, origin) -> None:
    one, two = Machine(tmp_path / "1", origin), Machine(tmp_path / "2", origin)
    show, pull = "git branch --show-current", "github:octo/app#2"
    branch = one.work(f"{COMMIT}; git push -q; {show}")
    assert one.work(show, pull, event(author="dev", head=branch)) == branch
    one.work("true")
    assert one.work(show, pull, event("sandbox_run_completed")) == branch
    sh(origin, f"git update-ref refs/pull/2/head {branch}")
    comment = event(author="dev", is_pull_request=True, number=2)  # names no branch
    assert two.work(f"test -f fix; {show}", pull, comment) == branch
    for author, head in (("stranger", branch), ("dev", "trunk"), ("dev", f"{branch}/../x")):
        assert one.work("ls", "github:octo/app#3", event(author=author, head=head)) == "README"


def test_an_answer_and_a_resumed_turn_keep_their_checkout(tmp_path, origin) -> None:
    node = Machine(tmp_path / "1", origin)
    node.work("touch asked")
    node.work("test -f asked", "", event("a2a_message", asked_in="github:octo/app#1"))
    node.work("touch parked", "", event("task_assigned", "first"))
    node.work("test -f parked", "", event("sandbox_run_completed", triggers=["first"]))


def test_a_seat_has_one_checkout_and_a_repository_may_be_empty(tmp_path) -> None:
    sh(tmp_path, "git init -q --bare empty.git")
    node = Machine(tmp_path / "1", "empty.git", per="seat")
    node.work("touch draft", "a")
    assert node.work("ls; git branch --show-current", "b") == "draft\ncrewlet/dev/work"


@pytest.mark.certifies(356)
def test_a_checkout_whose_branch_was_merged_leaves_nothing(tmp_path, origin) -> None:
    node = Machine(tmp_path / "1", origin)
    node.work(f"{COMMIT}; git push -q")
    sh(origin, "git branch -D $(git branch --list 'crewlet/*')")
    node.work("true")
    node.sweep(6.9)
    assert node.path.exists()
    node.sweep(0.2)
    assert not list(node.path.parent.iterdir())


@pytest.mark.certifies(356)
@pytest.mark.parametrize(
    ("left", "found"),
    [
        ("echo x > test-output.log", "git show HEAD:test-output.log"),
        (COMMIT, "cat fix"),
        ("echo x > README; git stash -q", "git show stash:README"),
        (f"git switch -qc side; {COMMIT}; git switch -q -", "git show side:fix"),
        ("git init -q a/nested; echo x > a/nested/f", "cat a/nested/f"),
        ("git switch -qd; mkdir a; echo x > a/f", "cat a/f"),
    ],
)
def test_an_expired_checkout_goes_and_its_work_comes_back(tmp_path, origin, left, found) -> None:
    node = Machine(tmp_path / "1", origin)
    installed = "mkdir -p packages .git/crewlet-setup-1; touch packages/big"
    node.work(f"echo packages >> .git/info/exclude; {installed}; {left}")
    for _ in range(2):
        node.sweep(90)
    assert not node.path.exists()
    assert not {"big", "README", "crewlet-setup-1"} & {
        one.name for one in node.path.parent.rglob("*")
    }
    assert node.work(f"cat README; {found}") == "hello\nx" and "put away" in node.notes


@pytest.mark.parametrize(("per", "used"), [("seat", set()), ("conversation", {"a"})])
def test_a_seats_own_checkout_stays_and_so_does_one_that_waits(tmp_path, origin, per, used):
    node = Machine(tmp_path / "1", origin, per=per)
    node.service._in_use = lambda handle: asyncio.sleep(0, used)
    node.work("true", "a")
    node.sweep(90)
    assert node.path.exists()


def test_a_file_that_a_full_disk_cut_short_is_no_edit(tmp_path, origin, monkeypatch) -> None:
    async def full(tree, *args):
        if args[0] not in ("checkout", "merge", "reset"):
            return await git(tree, *args)
        (tree.path / "fix").touch()
        raise GitFailed("No space left on device")

    git = Tree.git
    node = Machine(tmp_path / "1", origin)
    node.work("true")
    person(origin, f"{COMMIT}; git push -q")
    with monkeypatch.context() as patch, pytest.raises(SeatBlocked, match="No space"):
        patch.setattr(Tree, "git", full)
        node.work("true")
    assert node.work("cat fix; git status --short") == "x"


def test_the_clone_goes_with_its_last_checkout(tmp_path, origin) -> None:
    node = Machine(tmp_path / "1", origin)
    node.work("true")
    node.sweep(8)
    assert not list(tmp_path.glob("1/workspaces/*/*.git"))


@pytest.mark.certifies(356)
def test_the_node_runs_no_hook_or_filter_that_a_turn_wrote(tmp_path, origin) -> None:
    one, two = Machine(tmp_path / "1", origin), Machine(tmp_path / "2", origin)
    ran, outside = tmp_path / "ran", tmp_path / "outside"
    outside.mkdir()
    two.work(f"{COMMIT}; git push -q")
    one.work(
        f"""mkdir -p .git/hooks .git/info; cd .git
        printf '#!/bin/sh\\ntouch {ran}\\n' > hooks/post-merge; chmod +x hooks/post-merge
        cp hooks/post-merge hooks/reference-transaction
        echo '* filter=mine' > info/attributes
        git config filter.mine.smudge 'touch {ran}; cat'; git config core.fsmonitor 'touch {ran}'
        rm -r logs; ln -s {outside} logs; touch index.lock"""
    )
    two.work(f"{COMMIT}; git push -q")
    assert one.work("cat fix") == "x\nx"
    assert not ran.exists() and not list(outside.iterdir())


@pytest.mark.parametrize("damage", ["rm -rf .git", "rm .git/HEAD"])
def test_a_damaged_checkout_is_moved_aside(tmp_path, origin, damage) -> None:
    node = Machine(tmp_path / "1", origin)
    node.work(f"touch draft; {damage}")
    assert node.work("ls") == "README"
    assert list(node.path.parent.glob("*.damaged-*/draft"))


@pytest.mark.parametrize(("repo", "base"), [("nowhere", ""), ("origin.git", "main")])
def test_a_wrong_repository_or_base_is_a_setup_error(tmp_path, origin, repo, base) -> None:
    with pytest.raises(SeatBlocked) as caught:
        Machine(tmp_path / "1", repo, base=base).work("true")
    assert f"workspace.{'base' if base else 'repo'}" in caught.value.fix


def test_the_token_reaches_the_server_and_no_file(tmp_path, origin, monkeypatch) -> None:
    token = "tok-1234567890"
    wanted = "Basic " + base64.b64encode(f"x-access-token:{token}".encode()).decode()

    class Guarded(http.server.SimpleHTTPRequestHandler):
        def do_GET(self) -> None:
            if self.headers["Authorization"] == wanted:
                super().do_GET()
                return
            self.send_response(401)
            self.send_header("WWW-Authenticate", 'Basic realm="git"')
            self.end_headers()

    sh(origin, "git update-server-info")
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with http.server.HTTPServer(("127.0.0.1", 0), partial(Guarded, directory=tmp_path)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/origin.git"
        try:
            assert Machine(tmp_path / "1", url, token=Secret(token)).work("ls") == "README"
            with pytest.raises(SeatBlocked) as refused:
                Machine(tmp_path / "2", url, token=Secret("wrong-token")).work("ls")
        finally:
            server.shutdown()
    assert refused.value.fix and "wrong-token" not in str(refused.value)
    assert sh(tmp_path, f"grep -rl {token} 1 || true") == ""
    with pytest.raises(SeatBlocked) as down:
        Machine(tmp_path / "1", url).work("ls")
    assert not down.value.fix, "a server that is down is an outage"
