"""The pages over REST, on a node in virtual time."""

from urllib.parse import quote

from tests.statelog.served import USING, on_fleet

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
