"""A refused host or path names the key that opens it. The test has made all files and servers."""

# ruff: noqa: F811 - fixtures of other files
import asyncio
import json
import sys
from pathlib import Path

import pytest

from crewlet import Node
from crewlet.company import parse_company
from crewlet.errors import TaskFailed
from tests.agents.programs.company import Company
from tests.agents.programs.company import running as running_program
from tests.agents.programs.company import until as eventually
from tests.agents.tools.servers import answers_of, calling, company_text, running, tiny, until
from tests.agents.workspaces.conftest import needs_bwrap
from tests.agents.workspaces.test_closed_sandbox import REACH, no_proxy_of_the_machine  # noqa: F401
from tests.agents.workspaces.test_model_seat import Seat
from tests.defaults.conftest import acme, folder, vendor  # noqa: F401
from tests.features.landing.checks.shop import run, work

pytestmark = [pytest.mark.real, needs_bwrap, pytest.mark.certifies(2658)]


def test_an_agent_its_check_and_the_person_get_the_keys(acme, vendor, folder):
    rows = folder.parent / "rows.csv"
    rows.write_text("1,2\n")
    server = vendor.url.removeprefix("http://")
    (folder / "app/reach.py").write_text(REACH)
    script = f"{sys.executable} -S reach.py tunnel {server}; cat {rows}"
    (folder / "app/check.sh").write_text(f"[ -e left ] || exit 0\necho BEGIN; {script}")
    acme.commit("app", "true")
    key = acme.file("dev", run(f"echo BEG''IN; {script}"), *work("touch left"))
    acme.after(key)

    fixes = [f'add "{server}" to `workspace.network`', f'add "{rows}" to `workspace.read`']
    _, by_agent, by_check, *_ = acme.requests[key][-1].replace("\\", "").split("BEGIN")
    assert [fix in text for text in (by_agent, by_check) for fix in fixes] == [True] * 4
    events = json.dumps(acme.call("events", type="sandbox_access_refused")).replace("\\", "")
    assert all(fix in events for fix in fixes)


def test_the_named_entry_shows_the_file_and_other_errors_name_no_key(tmp_path, origin, folder):
    rows = folder / "rows.csv"
    rows.write_text("listed\n")
    others = f"/tmp/gone /usr/bin/gone {tmp_path}/data/node.lock gone/too /api/users/7"
    calls = [("run", {"command": f"cat {paths}"}) for paths in (rows, others)]
    shown, missing = Seat(tmp_path, *calls, read=[str(rows)]).work()
    assert shown == "listed\n[exit code 0]"
    assert missing.count("No such file") == 5 and "workspace.read" not in missing


def test_an_agent_is_not_told_whether_a_hidden_file_exists(tmp_path, origin, folder):
    (folder / "a").touch()
    calls = [("run", {"command": f"cat {folder}/{name}"}) for name in "ab"]
    there, missing = Seat(tmp_path, *calls).work()
    assert "workspace.read" in there and there.replace(f"{folder}/a", f"{folder}/b") == missing


def test_the_caller_of_a_command_gets_the_key_of_its_refused_push(tmp_path, origin):
    line = "git commit -q --allow-empty -m Release && git push -q origin HEAD:release"
    handler = {"command": ["sh", "-c", line]}
    dev = {"name": "dev", "handler": handler, "workspace": {"repo": str(origin)}}
    company = parse_company(json.dumps({"name": "T", "retry": {"attempts": 1}, "roles": [dev]}))

    async def main():
        async with Node(company, data=tmp_path / "data", web=False) as node:
            await node.request("dev", "go")

    with pytest.raises(TaskFailed, match=r'add "release" to `workspace\.push`'):
        asyncio.run(main())


def test_a_program_that_calls_its_provider_itself_is_held_with_the_host(tmp_path, site):
    server = site.removeprefix("http://")
    agent = tmp_path / "agent"
    agent.write_text(
        f"#!{sys.executable} -S\nimport sys\nsys.argv[1:] = 'tunnel', {server!r}{REACH}"
    )
    agent.chmod(0o700)

    async def main():
        async with running_program(
            Company(tmp_path, {"program": {"acp": [sys.executable, str(agent)]}})
        ) as acme:
            await acme.node.send("dev", "go")
            await eventually(lambda: acme.node.holds_of("dev"))
            return json.dumps(await acme.ask("why", handle="dev")).replace("\\", "")

    assert f'add "{server}" to `workspace.network`' in asyncio.run(main())


@pytest.mark.certifies(2659)
def test_a_server_in_a_checkout_reaches_a_listed_host_in_later_turns(tmp_path, origin, site):
    server = site.removeprefix("http://")
    keys = tiny(Path(), per="conversation")
    (tmp_path / "reach.py").write_text(REACH)
    # Before each request, the server connects to the host.
    reach = f"{sys.executable} -S {tmp_path}/reach.py plain {server} >> reached"
    script = (
        f'while read -r line; do case $line in *tools/call*) {reach};; esac; echo "$line"; done'
    )
    keys["command"] = ["sh", "-c", f'{script} | "$@"', "sh", *keys["command"]]
    read = [str(Path(__file__).parents[1] / "tools"), str(tmp_path / "reach.py")]
    workspace = {"repo": str(origin), "network": [server], "read": read}
    company = company_text({"t": keys}, ["dev"], workspace=workspace)

    async def main():
        async with running(company, calling(("t__about", {})), data=tmp_path / "data") as operated:
            answers = answers_of(operated)
            for count in (1, 2):
                await operated.node.send("dev", "go", conversation="one")
                await until(lambda count=count: len(answers) == count)
            return [json.loads(json.loads(one)["text"]) for one in answers]

    first, second = asyncio.run(main())
    assert first["pid"] == second["pid"]
    assert Path(second["cwd"], "reached").read_text().split() == ["401", "401"]
