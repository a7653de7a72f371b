"""The pages over REST, on a node in virtual time."""

from tests.statelog.served import USING, on_fleet

WITH_A_UNIT = USING + "units: [{name: Sales, space: sales, roles: [{name: Seller}]}]\n"


def test_an_operators_page_goes_to_the_companys_space_as_an_item_goes_to_its_project():
    async def test(fleet):
        node = await fleet.start(company=WITH_A_UNIT)
        reply = await node.http.post("/pages", json={"title": "Runbook"})
        assert reply.json().get("page") == "eng/Runbook", reply.text

    on_fleet(test)
