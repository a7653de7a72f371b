"""Artifacts over REST and in turns, on nodes in virtual time."""

import asyncio
import hashlib
import os
import re
from base64 import b64encode
from random import Random

import pytest

from crewlet import Rejected
from crewlet.common import redaction
from crewlet.company import ArtifactSettings, check_node_settings
from crewlet.features.artifacts.files import names
from crewlet.features.artifacts.files.folder import read_folder
from crewlet.storage.statelog.operation_id import new_op_id
from tests.features.artifacts.served import COMPANY, FILES, as_seat, error, publish, start
from tests.features.people.identity.people import iam, with_token
from tests.storage.statelog.served import on_fleet
from tests.web.api.served import OWN, bearer, browser, client, token

FRAMED = {"sec-fetch-dest": "iframe"}
pytestmark = pytest.mark.certifies(235)


def test_a_key_gets_versions_that_never_change_and_equal_files_move_no_bytes():
    async def test(fleet):
        node, other = await start(fleet), await start(fleet, "n2")
        first = (await publish(node, {"a.txt": "one", "b/ü %.txt": "same"}, key="Report")).json()
        second = await publish(node, {"a.txt": "two", "b/ü %.txt": "same"}, key="report")
        assert (second.json()["id"], second.json()["version"]) == (first["id"], 2)
        assert sorted(fleet.broker.blobs.data.values()) == [b"one", b"same", b"two"]
        again = await publish(node, {"a.txt": "two", "b/ü %.txt": "same"}, key="report")
        assert again.json()["outcome"] == "unchanged"
        for path, data in {"1/a.txt": b"one", "0/a.txt": b"two", "2/b/ü %25.txt": b"same"}.items():
            got = await other.read(f"/artifacts/report/{path}", read_level="linearizable")
            assert (got.content, got.headers["content-type"]) == (data, "application/octet-stream")
            assert got.headers["content-disposition"].startswith("attachment")
        for level in ("linearizable", "session", "stale", "consistent_prefix"):
            asked = {"read_level": level, "min_position": second.json()["position"]}
            shown = (await other.read("/artifacts/report", **asked)).json()
            assert (shown["level"], shown["version"]) == (level, 2)
        stale = await publish(node, {"a.txt": "3"}, key="report", base_version=1)
        assert error(stale) == (412, "version_mismatch")
        assert error(await publish(other, {"a.txt": "3"}, key="report")) == (409, "version_needed")
        taken = await publish(other, {"a.txt": "3"}, key=first["id"], base_version=2)
        assert taken.json()["version"] == 3

    on_fleet(test)


def test_of_two_that_publish_on_one_head_one_wins_and_a_repeat_adds_nothing():
    async def test(fleet):
        nodes = [await start(fleet), await start(fleet, "n2")]
        for base, refusal in ((0, "version_needed"), (1, "version_mismatch")):
            both = (
                publish(node, {"a": f"{base} {n}"}, key="k", base_version=base)
                for n, node in enumerate(nodes)
            )
            assert {error(one)[1] for one in await asyncio.gather(*both)} == {None, refusal}
        op_id = new_op_id(nodes[0].node.parts.clock.now(), Random(1))
        ids = {(await publish(node, {"a": "x"}, op_id=op_id)).json()["id"] for node in nodes}
        assert (len(ids), len((await nodes[0].read("/artifacts")).json()["artifacts"])) == (1, 2)

    on_fleet(test)


def test_a_form_and_uploaded_parts_give_the_same_bytes(monkeypatch):
    monkeypatch.setattr("crewlet.broker.memory.blobs.MemoryBlobs.piece_bytes", 1000)

    async def test(fleet):
        node, data = await start(fleet), Random(0).randbytes(5500)
        parts = []
        for part in (data[:3000], data[3000:]):
            sent = await node.http.post(
                "/artifacts/uploads", json={"base64": b64encode(part).decode()}
            )
            parts.append(sent.json()["sha256"])
        files = [{"path": "a.bin", "parts": parts}, {"path": "empty"}]
        await node.http.post("/artifacts", json={"key": "k", "files": files})
        form = [("files", ("a.bin", data)), ("files", ("empty", b""))]
        sent = await node.http.post("/artifacts", data={"key": "k", "note": ""}, files=form)
        assert sent.json()["outcome"] == "unchanged", sent.text
        assert (await node.read("/artifacts/k/1/a.bin")).content == data
        assert (await node.read("/artifacts/k/1/empty")).content == b""
        shown = (await node.read("/artifacts/k")).json()
        assert shown["files"][0]["sha256"] == hashlib.sha256(data).hexdigest()
        assert fleet.broker.blobs.bytes == len(data)
        unknown = {"files": [{"path": "a", "parts": ["0" * 64]}]}
        assert error(await node.http.post("/artifacts", json=unknown)) == (409, "not_uploaded")
        broken = {"content": b"x", "headers": {"content-type": "multipart/form-data; boundary=b"}}
        assert (await node.http.post("/artifacts", **broken)).status_code == 400

    on_fleet(test)


def test_what_cannot_be_published_is_refused_and_stores_nothing(monkeypatch):
    monkeypatch.setattr(redaction, "_registered", {"sk-live-0123456789"})

    async def test(fleet):
        node = await start(fleet)
        for paths in (
            "../a",
            "/a",
            "a//b",
            "a\\b",
            ".Git/config",
            "a\n",
            "A a",
            "a a/b",
            "x" * 256,
        ):
            refused = await publish(node, dict.fromkeys(paths.split(" "), "x"))
            assert error(refused) == (400, "bad_path"), paths
        assert error(await publish(node, {})) == (400, "invalid")
        assert error(await publish(node, {str(n): "" for n in range(65)})) == (413, "too_large")
        assert error(await publish(node, {"a": "x"}, key="a b")) == (400, "bad_key")
        assert error(await publish(node, {"a": "x"}, item="ENG-9")) == (404, "not_found")
        assert error(await publish(node, {"a": "x"}, item="?")) == (400, "unknown_item")
        for encoding in ("utf-8", "utf-16", "cp1252"):
            file = ("a.txt", "é KEY=sk-live-0123456789".encode(encoding))
            refused = await node.http.post("/artifacts", files={"file": file})
            assert error(refused) == (409, "has_secret")
        assert fleet.broker.blobs.data == {}

    on_fleet(test)


def test_a_full_store_keeps_no_part_of_the_refused_version():
    async def test(fleet):
        node = await start(fleet, artifacts=ArtifactSettings(max_bytes=10))
        assert error(await publish(node, {"a": "123456", "b": "654321"})) == (507, "store_full")
        assert (await publish(node, {"a": "1234567890"})).status_code == 200

    on_fleet(test)


def test_damaged_bytes_are_never_served_and_lost_ones_are_mended_by_publishing_again():
    async def test(fleet):
        node, stored = await start(fleet), fleet.broker.blobs.data
        await publish(node, {"a": "good"}, key="k")
        stored[next(iter(stored))] = b"evil"
        assert error(await node.read("/artifacts/k/1/a")) == (500, "damaged")
        stored.clear()
        await publish(node, {"a": "good"}, key="k")
        assert (await node.read("/artifacts/k/1/a")).content == b"good"
        fleet.broker.down = True
        assert error(await node.read("/artifacts/k/1/a")) == (503, "broker_unreachable")

    on_fleet(test)


def test_a_link_shows_the_latest_version_until_it_is_trashed_revoked_or_old():
    async def test(fleet):
        node, other = await start(fleet), await start(fleet, "n2")
        await publish(node, {"index.html": "old"}, key="k", title="<b>Q3</b>")

        async def share(days):
            return (await node.http.post("/artifacts/k/shares", json={"days": days})).json()["url"]

        async def opens(url):
            return (await other.files.get(f"{url}/index.html")).status_code == 200

        url, short = await share(7), await share(1 / 86_400)
        assert url.rpartition("/")[2] not in str([one.body for one in _records(fleet)])
        await publish(node, {"index.html": "new"}, key="k")
        assert (await other.files.get(f"{url}/index.html", headers=FRAMED)).text == "new"
        assert "&lt;b&gt;Q3" in (await other.files.get(url)).text
        await asyncio.sleep(2)
        assert not await opens(short)
        assert len((await node.read("/artifacts/k")).json()["shares"]) == 1
        assert error(await node.http.delete("/artifacts/k")) == (409, "not_trashed")
        for trashed in (True, False):
            await node.http.patch("/artifacts/k", json={"trashed": trashed})
            await asyncio.sleep(0.1)
            assert await opens(url) != trashed
        assert (await node.http.delete("/artifacts/k/shares")).json()["revoked"] == 1
        assert not await opens(url)

        once = {"op_id": "0198c1f0-0000-7000-8000-000000000001"}
        assert await opens((await node.http.post("/artifacts/k/shares", json=once)).json()["url"])
        repeat = await node.http.post("/artifacts/k/shares", json=once)
        assert error(repeat) == (409, "already_done")
        assert len((await node.read("/artifacts/k")).json()["shares"]) == 1

    on_fleet(test)


@pytest.mark.parametrize(
    ("verb", "args"),
    [("set", {"disabled": True}), ("rm", {}), ("end_all", {}), ("set", {"role": "viewer"})],
)
def test_a_link_ends_with_its_authors_right_to_share(verb, args):
    async def test(fleet):
        company = f"{COMPANY}iam: true\n"
        node, other = await start(fleet, "n1", company), await start(fleet, "n2", company)
        await publish(node, {"index.html": "x"}, key="k")

        async def share(login, name):
            http = await with_token(node, login, name=name)
            return (await http.post("/artifacts/k/shares", json={})).json()["url"]

        async def opened(*urls):
            return [(await other.files.get(url)).status_code for url in urls]

        for login in ("kim", "lee"):
            await iam(node, "add", login=login, role="operator")
        kims, lees, machines = [await share(one, f"t{one}") for one in ("kim", "lee", "")]
        assert await opened(kims, f"{kims}/index.html") == [200, 200]
        await iam(node, verb, login="kim", **args)
        assert await opened(kims, f"{kims}/index.html", lees, machines) == [404, 404, 200, 200]
        listed = (await node.read("/artifacts/k")).json()["shares"]
        assert sorted(one["by"] for one in listed) == ["lee", "t"]
        if verb == "rm":
            await iam(node, "add", login="kim", role="operator")
        await iam(node, "set", login="kim", disabled=False)
        assert await opened(kims) == [404]
        await other.one("apply", text=COMPANY)
        assert await opened(kims, machines) == [404, 200]

    on_fleet(test)


@pytest.mark.parametrize(
    ("page", "named"),
    [
        ("<script>localStorage.x</script>", "uses localStorage"),
        ('<script type="module" src="/assets/a.js"></script>', "only relative paths"),
        ("<link href=https://cdn.example/a.css rel=stylesheet>", "cannot reach the network"),
        ("<script>fetch('/data.json')</script>", "only relative paths"),
        ("<form onsubmit=go()>", "never submitted"),
        ("<script>f.addEventListener('submit', go)</script>", "never submitted"),
        ('<img src="logo.png">', "not among the published"),
        ('<button onclick="confirm(1)">', "uses confirm"),
        ('<script src="./assets/a.js?v=1"></script><a href="https://x.example">localStorage', ""),
        ('<!-- <img src="old.png"> --><img src="data:image/png;base64,AA">', ""),
    ],
)
def test_publishing_names_what_a_page_cannot_do(page, named):
    async def test(fleet):
        answer = await publish(await start(fleet), {"index.html": page, "assets/a.js": "1"})
        warnings = answer.json().get("warnings", [])
        assert [named in one for one in warnings] == ([True] if named else [])

    on_fleet(test)


def _records(fleet):
    return fleet.logs._logs[names.STREAM].entries


def test_a_ticket_opens_one_version_on_any_node_until_its_session_or_its_hour_ends():
    async def test(fleet):
        node, other = await start(fleet), await start(fleet, "n2")
        await publish(node, {"index.html": "one", "a.svg": "<svg/>", "a.md": "# <i>"}, key="k")
        tab = await browser(node, "viewer")
        ticket = (await tab.post("/artifacts/k/tickets", headers=OWN)).json()
        kept = (await node.http.post("/artifacts/k/tickets", json={"version": 1})).json()
        await publish(node, {"index.html": "two"}, key="k")
        shown = await other.files.get(ticket["url"], headers=FRAMED)
        assert (shown.text, shown.headers.get("content-disposition")) == ("one", None)
        assert shown.headers["content-security-policy"] == (
            f"sandbox allow-scripts; default-src {ticket['base']} data: blob: 'unsafe-inline' "
            f"'unsafe-eval'; form-action 'none'; base-uri 'none'; frame-ancestors {OWN['origin']}"
        )
        page = await other.files.get(f"{ticket['base']}a.md", headers=FRAMED)
        assert "<h1>&lt;i&gt;</h1>" in page.text
        for path in ("index.html", "a.svg"):
            alone = await other.files.get(ticket["base"] + path)
            assert alone.headers["content-disposition"].startswith("attachment")
        for path in ("/", "/artifacts", "/session", f"/t/{'a' * 32}/index.html"):
            assert (await other.files.get(path)).status_code == 404
        assert (
            (await tab.get("/")).headers["content-security-policy"].endswith(f"frame-src {FILES}")
        )
        page = await tab.get("/")
        again = await tab.get("/", headers={"if-none-match": page.headers["etag"]})
        assert again.status_code == 304
        assert again.headers["content-security-policy"] == page.headers["content-security-policy"]
        await tab.delete("/session", headers=OWN)
        assert (await other.files.get(ticket["url"])).status_code == 404
        assert (await other.files.get(kept["url"])).status_code == 200
        await asyncio.sleep(3601)
        assert (await other.files.get(kept["url"])).status_code == 404

    on_fleet(test)


@pytest.mark.certifies(274)
def test_every_route_of_artifacts_and_data_with_every_kind_of_token():
    async def test(fleet):
        node = await start(fleet)
        viewer, revoked = await token(node, "view"), await token(node, "gone", role="operator")
        await node.one("token.revoke", name="gone")
        http, paths = client(node), (await node.read("/openapi.json")).json()["paths"]
        routes = [
            (method, re.sub(r"\{\w+\}", "1", path), {"json": {}} if method != "get" else {})
            for path, methods in paths.items()
            for method in methods
            if path.startswith(("/artifacts", "/data"))
        ]
        assert len(routes) == 16
        for method, path, body in [*routes, ("post", "/artifacts", {"files": {"f": ("a", b"")}})]:
            for secret in ("", "wrong", revoked):
                answer = await http.request(method, path, headers=bearer(secret), **body)
                assert error(answer) == (401, "unauthorized"), path
            answer = await http.request(method, path, headers=bearer(viewer), **body)
            reads = method == "get" or path.endswith("/tickets")
            assert error(answer)[1] in ((None, "not_found") if reads else ("forbidden",)), path
        tab = await browser(node)
        for headers in ({}, {"origin": FILES}, {"origin": "null"}):
            answer = await tab.post("/artifacts", files={"f": ("a", b"")}, headers=headers)
            assert error(answer) == (403, "bad_origin")

    on_fleet(test)


def test_one_node_of_the_fleet_runs_the_collector():
    async def test(fleet):
        node = await start(fleet)
        await publish(node, {"a": "named"})
        await node.node.parts.broker.blobs.put("1-a", b"stray")
        await asyncio.sleep(70)
        assert [one.subject for one in _records(fleet) if b'"strays":["1-a"]' in one.body]

    on_fleet(test)


def test_without_the_key_there_is_no_route_and_no_tool():
    async def test(fleet):
        node = await fleet.start()
        for path in ("/artifacts", "/artifacts/k/1/a", "/data"):
            assert error(await node.read(path)) == (404, "domain_off")
        assert "frame-src" not in (await node.read("/")).headers["content-security-policy"]

    on_fleet(test)


def test_a_turn_publishes_for_its_item_and_reads_it_back():
    seen = {}

    async def work(turn):
        files = {"index.html": "é" * 9000, "logo.png": b"\x89PNG\x00\xff"}
        seen["published"] = await turn.artifacts.publish("Report", files, key="report")
        seen["text"] = await turn.artifacts.get("report", offset=8000)
        seen["binary"] = await turn.artifacts.get("report", "logo.png")
        with pytest.raises(Rejected, match="needs a workspace"):
            await turn.artifacts.publish("Build", folder="dist")
        seen["listed"] = await turn.artifacts.list(item="eng-1")

    async def test(fleet):
        node = await start(fleet, turn=work)
        await node.file_item(assignee="dev")
        await publish(node, {"a": "for no item"})
        await asyncio.sleep(5)
        assert seen["published"]["url"].endswith(f"/#/artifacts/{seen['published']['id']}")
        assert (seen["text"]["text"], seen["binary"]["text"]) == ("é" * 1000, None)
        (one,) = seen["listed"]["artifacts"]
        assert (one["item"], one["by"], bool(one["turn"])) == ("ENG-1", "dev", True)
        assert (await node.read("/artifacts/report/1/logo.png")).content == b"\x89PNG\x00\xff"
        assert len((await as_seat(node, "ops", "artifact_list"))["artifacts"]) == 2

    on_fleet(test)


@pytest.mark.parametrize(("setting", "count"), [("all", 5), ("read", 3), ("none", 0)])
def test_artifact_tools_covers_artifacts_and_data(setting, count):
    offered = []

    async def work(turn):
        offered.extend(one.name for one in await turn.tools())

    async def test(fleet):
        node = await start(fleet, company=f"{COMPANY}artifact_tools: {setting}\n", turn=work)
        await node.file_item(assignee="dev")
        await asyncio.sleep(5)
        assert "work_get" in offered
        assert sum(name.startswith(("artifact_", "data_")) for name in offered) == count

    on_fleet(test)


def test_a_folder_is_read_without_following_a_link(tmp_path):
    root = tmp_path / "workspace"
    (root / "site/img").mkdir(parents=True)
    (root / "site/img/a.png").write_bytes(b"png")
    (root / ".git").mkdir()
    (tmp_path / "private").write_text("private")
    for given in ("site", "./site/", str(root / "site")):
        assert read_folder(root, given) == {"img/a.png": b"png"}
    assert read_folder(root, "site/img/a.png") == {"a.png": b"png"}
    (root / "up").symlink_to(tmp_path)
    (root / "site/leak").symlink_to(tmp_path / "private")
    os.mkfifo(root / "pipe")
    refusals = {
        "site": "leak is a symbolic link",
        "up/private": "up is a symbolic link",
        "../private": "outside",
        str(tmp_path / "private"): "outside",
        ".": "belongs to git",
        ".git": "belongs to git",
        "pipe": "not a regular file",
        "missing": "cannot be read",
    }
    for given, why in refusals.items():
        with pytest.raises(Rejected, match=why):
            read_folder(root, given)
    with (root / "large").open("wb") as file:
        file.truncate(2**40)
    with pytest.raises(Rejected, match="larger than 16 MiB"):
        read_folder(root, "large")


def test_the_second_port_cannot_have_the_dashboards_origin(tmp_path):
    file = tmp_path / "node.yaml"
    for url, why in (("https://A.example", "another host"), ("https://b.example/x", "a path")):
        file.write_text(f"dashboard: {{url: 'https://a.example'}}\nartifacts: {{url: '{url}'}}\n")
        assert why in str(check_node_settings(file, {}))
