"""Where a server runs, and servers that belong to a conversation."""

import asyncio
import json
import subprocess
from pathlib import Path

import pytest

from crewlet.agents.tools import turn_call
from crewlet.agents.tools.folders import Folders
from crewlet.agents.workspaces.sandbox.confinement import why_unavailable
from crewlet.company import parse_company
from crewlet.turns.contract.turn import Turn
from tests.agents.tools.servers import (
    Seats,
    alive,
    answers_of,
    calling,
    company_text,
    running,
    tiny,
    until,
)


@pytest.mark.parametrize(
    ("keys", "in_company_folder"),
    [
        ({"command": "./bin/server"}, True),
        ({"command": "python server.py"}, True),
        ({"command": "python -m server"}, True),
        ({"command": "python -m lib.main"}, True),
        ({"command": "files ."}, True),
        ({"command": "files ../other"}, True),
        ({"command": "db --path=lib/new.db"}, True),
        ({"command": ["sh", "-c", "exec python server.py"]}, True),
        ({"command": "memory", "env": {"FILE": "./memory.json"}}, True),
        ({"command": "uv run serve"}, True),
        ({"command": "uvx mcp-server-time --zone Europe/Paris"}, False),
        ({"command": "npx -y @playwright/mcp"}, False),
        ({"command": "/usr/bin/files /srv https://a.example/" + "x" * 5000}, False),
        ({"command": "files .", "cwd": "own"}, False),
        ({"command": "files .", "per": "conversation"}, False),
        ({"command": "browser", "cwd": "company"}, True),
    ],
)
def test_a_command_with_relative_paths_stays_in_the_company_folder(
    tmp_path, keys, in_company_folder
):
    for name in ("server.py", "lib", "pyproject.toml"):
        (tmp_path / name).touch()
    [spec] = parse_company(company_text({"t": keys}), env={}).seat("dev").tools
    assert Folders(tmp_path, None).in_company_folder(spec) == in_company_folder


@pytest.mark.real
def test_each_seats_server_has_a_folder_of_its_own(tmp_path):
    async def main():
        async with Seats({"t": tiny(tmp_path)}, folder=tmp_path, data=tmp_path) as seats:
            for seat in ("dev", "ops"):
                assert (await seats.about(seat))["cwd"] == str(tmp_path / "tools" / seat / "t")

    asyncio.run(main())


@pytest.mark.real
@pytest.mark.certifies(319)
def test_conversations_do_not_share_a_server_or_its_folder(tmp_path):
    async def main():
        async with Seats({"t": tiny(tmp_path, per="conversation")}, data=tmp_path) as seats:
            first = await seats.about()
            seats.turn_id, seats.conversation = "turn-2", "issue-2"
            second = await seats.about()
            seats.turn_id, seats.conversation = "turn-3", "issue-1"
            assert await seats.pid() == first["pid"] != second["pid"]
            assert first["cwd"] != second["cwd"]
        return first["cwd"]

    assert not Path(asyncio.run(main())).exists()


@pytest.mark.real
def test_a_conversations_server_starts_in_the_checkout_with_the_companys_files(
    tmp_path, monkeypatch
):
    checkout = tmp_path / "checkout"
    checkout.mkdir()
    for folder in (tmp_path, checkout):
        (folder / "settings.json").touch()
    monkeypatch.setattr(Turn, "workspace", checkout)
    monkeypatch.setattr(turn_call, "sandboxed", lambda argv, **paths: argv)
    keys = tiny(tmp_path, per="conversation")
    keys["command"] += ["settings.json", "."]

    async def main():
        async with Seats({"t": keys}, folder=tmp_path) as seats:
            about = await seats.about()
            assert about["cwd"] == str(checkout)
            assert about["argv"][-2:] == [str(tmp_path / "settings.json"), "."]

    asyncio.run(main())


@pytest.mark.real
def test_a_server_that_a_turn_waits_with_is_the_last_to_make_room(tmp_path):
    async def main():
        options = {
            "max_servers": 2,
            "turn_state": lambda seat, turn_id: "suspended" * (seat == "a"),
        }
        async with Seats({"t": tiny(tmp_path)}, seats="abc", **options) as seats:
            pids = [await seats.pid(seat) for seat in "abc"]
            assert list(map(alive, pids)) == [True, False, True]

    asyncio.run(main())


@pytest.mark.real
@pytest.mark.certifies(357)
def test_a_server_in_a_checkout_is_in_the_seats_sandbox(tmp_path):
    if why_unavailable():
        pytest.skip("this machine has no sandbox")
    repo, data = tmp_path / "repo", tmp_path / "data"
    git = ["git", "-c", "user.name=A", "-c", "user.email=a@example.com", "-C", repo]
    subprocess.run(["git", "init", "-q", "-b", "main", repo], check=True)
    subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", "First"], check=True)
    keys = tiny(Path(), per="conversation")
    script = f'git log --format=%s >seen; ls {data} >>seen; touch {repo}/escaped; exec "$@"'
    keys["command"] = ["sh", "-c", script, "sh", *keys["command"]]
    workspace = {"repo": str(repo), "read": [str(Path(__file__).parent)]}
    company = company_text({"t": keys}, ["dev"], workspace=workspace)

    async def main():
        async with running(company, calling(("t__about", {})), data=data) as operated:
            answers = answers_of(operated)
            await operated.node.send("dev", "go")
            await until(lambda: answers)
            of_the_operator = await operated.one("tools.call", handle="dev", tool="about")
            return [json.loads(one["text"]) for one in (json.loads(answers[0]), of_the_operator)]

    for about in asyncio.run(main()):
        assert about["env"]["CREWLET_SANDBOX"] == "1"
        assert (Path(about["cwd"]) / "seen").read_text().split() == ["First", "workspaces"]
    assert not (repo / "escaped").exists()
