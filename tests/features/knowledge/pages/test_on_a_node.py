"""The pages over REST, on a node in virtual time."""

import json
from urllib.parse import quote

import pytest

from actors.admin import Refused
from tests.storage.statelog.served import USING, on_fleet

pytestmark = pytest.mark.slow

WITH_A_UNIT = USING + "units: [{name: Sales, space: sales, roles: [{name: Seller}]}]\n"


def test_an_operators_page_goes_to_the_companys_space_as_an_item_goes_to_its_project():
    async def test(fleet):
        node = await fleet.start(company=WITH_A_UNIT)
        reply = await node.http.post("/pages", json={"title": "Runbook"})
        assert reply.json().get("page") == "eng/Runbook", reply.text

    on_fleet(test)


def test_a_path_names_a_page_by_its_escaped_address():
    async def test(fleet):
        node = await fleet.start()
        for title in ("Runbook", "CI/CD 100%2F ü?", "Runbook/diff"):
            await node.http.post("/pages", json={"title": title})
            path = f"/pages/{quote(f'eng/{title}', safe='')}"
            assert (await node.http.patch(path, json={"append": "more"})).status_code == 200
            page = (await node.read(path)).json()
            assert (page["title"], page["version"]) == (title, 2)
            assert (await node.read(f"{path}/revisions")).status_code == 200

    on_fleet(test)


def test_a_seat_is_named_as_in_the_tracker():
    async def test(fleet):
        node = await fleet.start(company=WITH_A_UNIT)
        page = {"title": "Prices", "owner": "Seller", "followers": {"add": ["@dev"]}}
        assert (await node.http.post("/pages", json=page)).status_code == 200
        shown = (await node.read("/pages/eng%2FPrices")).json()
        assert (shown["owner"], shown["followers"]) == ("seller", ["dev", "seller"])

    on_fleet(test)


def test_tools_call_reads_as_a_seat_and_does_not_write():
    async def test(fleet):
        node = await fleet.start()
        await node.file_item("For dev", assignee="dev")
        await node.file_item("For ops", assignee="ops")
        row = await node.one("tools.call", handle="dev", tool="work_list", arguments={"mine": True})
        assert [item["title"] for item in json.loads(row["text"])["items"]] == ["For dev"]
        with pytest.raises(Refused, match="use `crewlet page` as yourself"):
            await node.one("tools.call", handle="dev", tool="page_write", arguments={"title": "x"})

    on_fleet(test)


def test_a_delete_without_a_body_may_carry_a_clients_default_content_type():
    async def test(fleet):
        node = await fleet.start()
        await node.file_item()
        reply = await node.http.delete("/work/ENG-1", headers={"content-type": "application/json"})
        assert (reply.status_code, (await node.read("/work/ENG-1")).status_code) == (200, 404)

    on_fleet(test)


def test_a_list_names_its_owner_and_pages_as_a_write_does():
    async def test(fleet):
        node = await fleet.start(company=WITH_A_UNIT)
        await node.http.post("/pages", json={"title": "Handbook"})
        page = {"title": "Prices", "owner": "seller", "parent": "Handbook", "body": "[[Handbook]]"}
        await node.http.post("/pages", json=page)
        for query in ({"owner": "Seller"}, {"parent": "handbook"}, {"links_to": "Handbook"}):
            listed = (await node.read("/pages", space="eng", **query)).json()
            assert [one["title"] for one in listed["pages"]] == ["Prices"]
        assert (await node.read("/pages", owner="dev")).json()["pages"] == []
        assert (await node.read("/pages", owner="sellr")).json()["error"] == "unknown_seat"
        for path in ("/pages/prices", "/pages/sales%2FPrices"):
            assert "did you mean eng/Prices?" in (await node.read(path)).json()["message"]

    on_fleet(test)


def test_null_clears_the_text_and_the_followers():
    async def test(fleet):
        node, path = await fleet.start(), "/pages/eng%2FNotes"
        page = {"title": "Notes", "body": "text", "followers": {"add": ["dev"]}}
        await node.http.post("/pages", json=page)
        blind = await node.http.patch(path, json={"body": None})
        assert blind.json()["error"] == "version_needed"
        await node.http.patch(path, json={"body": None, "followers": None, "if_match": 1})
        shown = (await node.read(path)).json()
        assert (shown["body"], shown["followers"]) == ("", [])

    on_fleet(test)


def documents(word):
    """The collection, the path and every editable text of a page and of an item."""
    texts = {"title": f"Restart {word}", "body": f"Run `systemctl restart {word}ql`"}
    item = {**texts, "labels": [word], "references": [f"https://{word}.example/1"]}
    return [("/pages", "/pages/{id}", texts), ("/work", "/work/{key}", item)]


def test_what_a_client_reads_and_writes_back_is_unchanged(monkeypatch):
    monkeypatch.setenv("POSTGRES_PASSWORD", "postgres")

    async def test(fleet):
        node = await fleet.start()
        for collection, path, fields in documents("postgres"):
            path = path.format(**(await node.http.post(collection, json=fields)).json())
            shown = (await node.read(path)).json()
            assert {name: shown[name] for name in fields} == fields
            assert "masked" not in shown

    on_fleet(test)


def test_a_secret_of_the_node_is_masked_and_the_mask_is_never_stored(monkeypatch):
    monkeypatch.setenv("CREWLET_SOME_TOKEN", "hunter2hunter2")

    async def test(fleet):
        node = await fleet.start()
        for collection, path, fields in documents("hunter2hunter2"):
            path = path.format(**(await node.http.post(collection, json=fields)).json())
            reply = await node.read(path)
            shown = reply.json()
            assert shown["masked"] and "hunter2" not in reply.text
            for name in fields:
                reply = await node.http.patch(path, json={name: shown[name], "if_match": 1})
                assert (reply.status_code, reply.json()["error"]) == (409, "masked"), name
            for version, body in enumerate(("No secret.", "***Bold***"), 1):
                reply = await node.http.patch(path, json={"body": body, "if_match": version})
                assert reply.status_code == 200

    on_fleet(test)


def test_an_import_learns_the_role_names():
    async def test(fleet):
        node = await fleet.start(company=WITH_A_UNIT)
        names = await node.one("state.read", verb="page.names")
        assert names["roles"]["seller"] == "seller"

    on_fleet(test)
