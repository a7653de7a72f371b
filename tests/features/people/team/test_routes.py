"""`/company` on a node with a real file, and in a fleet."""

import asyncio
import codecs
import sys

import pytest

from actors.system import LoopClock
from crewlet.broker.memory import MemoryBroker
from crewlet.node import Node
from tests.doubles import Vendor
from tests.node.operated import Operated, on_nodes
from tests.web.api.served import client, refusal, token

FILE = """\
# Our company
name: Acme
roles:
  - {name: Boss, kind: human}
  - name: Dev  # the first
    manages: [ops]
  - name: Ops
"""
RAISE = {"seat": "dev", "set": {"budget.day": "5 USD"}}
RAISED = FILE.replace("[ops]\n", "[ops]\n    budget: {day: 5 USD}\n")


async def idle(turn):
    return "done"


def with_file(path, test):
    async def main():
        broker, clock = MemoryBroker().client("n"), LoopClock(asyncio.get_running_loop())
        async with Node(path, turn=idle, broker=broker, clock=clock, web=False, admin=False) as n:
            node = Operated(n)
            await test(node, client(node, await token(node, role="operator")))

    asyncio.run(main())


async def patch(http, revision, *changes, **more):
    return await http.patch("/company", json={"revision": revision, "changes": changes, **more})


def row(answer):
    assert answer.status_code == 200, answer.text
    return answer.json()["rows"][0]


@pytest.mark.real
@pytest.mark.certifies(441)
def test_a_change_is_tried_applied_written_and_reverted(tmp_path):
    def stored(text):
        return codecs.BOM_UTF8 + text.replace("\n", "\r\n").encode()

    real, link = tmp_path / "real.yaml", tmp_path / "company.yaml"
    real.write_bytes(stored(FILE))
    real.chmod(0o640)
    link.symlink_to(real)

    async def test(node, http):
        chart = row(await http.get("/company"))
        assert (chart["revision"], chart["saved"]) == (1, "file")
        assert [one["reports_to"] for one in chart["seats"]] == [[], [], ["dev"]]
        tried = row(await patch(http, 1, RAISE, dry_run=True))
        assert [line for line in tried["diff"] if line[0] in "+-"] == ["+    budget: {day: 5 USD}"]
        assert (tried["changed"], real.read_bytes()) == (False, stored(FILE))
        first, second = await asyncio.gather(patch(http, 1, RAISE), patch(http, 1, RAISE))
        assert (row(first)["revision"], refusal(second)) == (2, (409, "conflict"))
        assert real.read_bytes() == stored(RAISED)
        assert (link.is_symlink(), real.stat().st_mode & 0o777) == (True, 0o640)
        assert [one["limit"] for one in await node.ask("budget.ls")] == [5]
        assert row(await http.get("/company/revisions/2"))["diff"] == tried["diff"]
        assert row(await patch(http, 2, revert_to=1))["revision"] == 3
        assert real.read_bytes() == stored(FILE)
        assert row(await http.get("/company/revisions"))["by"] == "ci"
        assert refusal(await patch(http, 3, revert_to=9)) == (404, "not_found")
        real.write_bytes(stored(FILE + "# by hand\n"))
        assert refusal(await patch(http, 3, RAISE)) == (409, "file_changed")
        assert sorted(one.name for one in tmp_path.iterdir()) == ["company.yaml", "real.yaml"]

    with_file(link, test)


@pytest.mark.real
@pytest.mark.certifies(442)
def test_revert_brings_back_no_python_target_and_imports_nothing(tmp_path):
    (tmp_path / "old_target.py").write_text("def work(turn): ...\n")
    (path := tmp_path / "company.yaml").write_text(
        FILE + "    handler: {python: old_target:work}\n"
    )

    async def test(node, http):
        path.write_text(FILE)
        await node.one("apply", text=FILE)
        del sys.modules["old_target"]
        assert refusal(await patch(http, 2, revert_to=1)) == (409, "locked")
        assert "old_target" not in sys.modules

    with_file(path, test)


@pytest.mark.real
@pytest.mark.parametrize("key", ["name", "goal", "manages", "schedules", "handler.agent.models"])
def test_a_value_of_any_shape_is_applied_or_refused_with_a_reason(tmp_path, key):
    (path := tmp_path / "company.yaml").write_text(FILE)

    async def test(node, http):
        for value in (None, "", 7, "a\nb", "\x00", ["x"], [{"a": "b"}], [], "é" * 2000):
            answer = await patch(http, 1, {"seat": "ops", "set": {key: value}}, dry_run=True)
            assert answer.status_code in (200, 400), (value, answer.text)

    with_file(path, test)


def test_a_fleet_takes_the_change_and_offers_the_file():
    async def test(one, two):
        http = client(one, await token(one, role="operator"))
        assert row(await patch(http, 1, RAISE))["saved"] == "download"
        await asyncio.sleep(1)
        assert (
            two.node.company.source_text == row(await http.get("/company/file"))["text"] == RAISED
        )

    on_nodes(test, "n1", "n2", company=FILE)


@pytest.mark.real
def test_the_prompt_that_is_shown_is_the_one_that_the_model_gets(tmp_path):
    vendor = Vendor("done")

    async def test(node, http):
        sent = await node.one("send", handle="ops", text="hi")
        await node.ask("answer", event_id=sent["event_id"], timeout_s=60)
        shown = row(await http.get("/seats/ops/prompt"))["text"]
        assert shown.startswith("Be brief\n\nYou are Ops")
        assert shown == vendor.seen[0].body["messages"][0]["content"]

    with vendor.serving():
        (path := tmp_path / "company.yaml").write_text(
            f"{FILE}    handler: {{agent: {{models: [m], system: Be brief}}}}\n"
            f"models: {{m: {{openai: m, base_url: '{vendor.url}/v1', context_tokens: 99000}}}}\n"
        )
        with_file(path, test)


@pytest.mark.real
def test_a_name_may_come_from_the_env_file(tmp_path):
    (tmp_path / ".env").write_text("FOUNDERS_NAME=Ada\n")
    (path := tmp_path / "company.yaml").write_text(FILE.replace("Boss", '"${FOUNDERS_NAME}"'))

    async def test(node, http):
        assert row(await http.get("/company"))["seats"][0]["handle"] == "ada"
        assert row(await patch(http, 1, RAISE))["changed"]

    with_file(path, test)
