"""Stores: writes that are all or nothing, claims, and queries."""

import asyncio
import base64
from datetime import date, timedelta

import msgspec
import pytest

from crewlet import Rejected
from crewlet.features.artifacts.tables import columns
from crewlet.features.artifacts.tables.arguments import DataWrite, Select
from crewlet.features.artifacts.tables.domain import ARTIFACT_DATA, WRITE
from crewlet.features.artifacts.tables.questions import SELECT
from crewlet.storage.statelog.envelope import OPERATOR, SEAT, Author
from crewlet.testing.statelog import DomainTester
from tests.features.artifacts.served import as_seat, error, start
from tests.storage.statelog.served import on_fleet

pytestmark = pytest.mark.certifies(235)

COLUMNS = {"name": "text", "n": "integer", "x": "number", "ok": "boolean", "due": "date"}


class Table:
    def __init__(self, kinds=COLUMNS):
        self.tester = DomainTester(ARTIFACT_DATA)
        self.write(columns=kinds)

    def write(self, *ops, by="dev", role=SEAT, **more):
        args = msgspec.convert({"store": "t", "ops": ops, **more}, DataWrite)
        return self.tester.write(WRITE, args, by=Author(name=by, role=role)).result

    def select(self, *where, **more):
        return self.tester.read(SELECT, Select(store="t", where=where, **more))

    def ids(self, *where, **more):
        return "".join(row.id for row in self.select(*where, **more).rows)


def test_thirty_writers_on_three_nodes_add_one_each():
    async def test(fleet):
        nodes = [await start(fleet, f"n{n}") for n in range(3)]
        await nodes[0].http.post("/data/votes", json={"columns": {"n": "integer"}})
        body = {"ops": [{"add": "yes", "column": "n", "by": 1}]}
        sent = (nodes[n % 3].http.post("/data/votes", json=body) for n in range(30))
        replies = [one.json() for one in await asyncio.gather(*sent)]
        assert sorted(one["sums"][0] for one in replies) == list(range(1, 31))
        repeat = await nodes[1].http.post("/data/votes", json=body | {"op_id": replies[0]["op_id"]})
        assert repeat.json()["sums"] == replies[0]["sums"]
        last = max(replies, key=lambda one: one["sums"])["position"]
        for level in ("linearizable", "session", "stale", "consistent_prefix"):
            read = (await nodes[2].read("/data/votes", read_level=level, min_position=last)).json()
            assert (read["level"], read["rows"][0]["values"]) == (level, {"n": 30})
        assert (await nodes[0].read("/data/votes", where="n>1\nn>30")).json()["total"] == 0
        assert (await as_seat(nodes[0], "dev", "data_query"))["stores"][0]["row_count"] == 1
        await nodes[0].http.delete("/data/votes")
        assert error(await nodes[0].read("/data/votes")) == (404, "not_found")

    on_fleet(test)


def test_a_file_is_imported_once_and_a_filter_is_read_alike_everywhere():
    csv = "City,score,active\nOslo,9,true\nOslo,3,true\na; b=c,9,false\nx; y,1,false\n"

    async def test(fleet):
        node = await start(fleet)
        body = {"base64": base64.b64encode(csv.encode()).decode()}
        tried = await node.http.post("/data/leads/import", json=body | {"dry_run": True})
        assert error(await node.read("/data/leads")) == (404, "not_found")
        for _ in range(2):
            await node.http.post("/data/leads/import", json=body | {"op_id": tried.json()["op_id"]})
        for where, count in {
            "": 4,
            "City=Oslo; score>=9": 1,
            "active=Yes;": 2,
            "City='a; b=c'; active=no": 1,
            "City=x; y": 1,
        }.items():
            assert (await node.read("/data/leads", where=where)).json()["total"] == count
            assert (await node.read("/data/leads/export", where=where)).json()["row_count"] == count
            rows = await as_seat(node, "dev", "data_query", store="leads", where=[where])
            assert rows["total"] == count
        assert (await node.read("/data/leads", where="City=Oslo; scroe>=9")).is_error

    on_fleet(test)


def test_ten_seats_claim_a_hundred_rows_and_none_twice():
    company = "name: Q\nproject: ENG\nartifacts: true\nroles:\n"
    company += "".join(f"  - {{name: s{n}}}\n" for n in range(10))
    taken = []

    async def work(turn):
        while rows := (await turn.data.claim("queue", "done=", limit=3))["claimed"]:
            for row in rows:
                taken.append((row["id"], turn.seat.handle))
                await asyncio.sleep(0.5)
                await turn.data.set("queue", row["id"], {"done": date(2027, 1, 2)}, release=True)

    async def test(fleet):
        nodes = [await start(fleet, f"n{n}", company, turn=work) for n in range(2)]
        rows = {"columns": {"done": "date"}, "ops": [{"append": {}}] * 100}
        await nodes[0].http.post("/data/queue", json=rows)
        await asyncio.gather(*(nodes[0].file_item(assignee=f"s{n}") for n in range(10)))
        await asyncio.sleep(60)
        assert sorted(int(id) for id, _ in taken) == list(range(1, 101))
        assert len({seat for _, seat in taken}) == 10
        counts = (await nodes[1].read("/data/queue", count_by="done")).json()["counts"]
        assert counts == [{"value": "2027-01-02", "count": 100}]

    on_fleet(test)


def test_a_claim_guards_its_row_until_it_expires_and_is_then_given_out_again():
    table = Table()
    table.write({"set": "a"})
    assert table.write({"claim": {"for_s": 60}})["claimed"][0]["claimed_by"] == "dev"
    ops = ({"set": "a"}, {"add": "a", "column": "n"}, {"delete": "a"}, {"release": "a"})
    for op in ops:
        with pytest.raises(Rejected, match="dev has claimed the row 'a'"):
            table.write(op, by="qa")
    table.tester.now += timedelta(seconds=59)
    assert table.write({"claim": {}}, by="qa")["claimed"] == []
    table.tester.now += timedelta(seconds=1)
    assert table.write({"claim": {}}, by="qa")["claimed"][0]["id"] == "a"
    with pytest.raises(Rejected, match="qa has claimed"):
        table.write({"set": "a"})
    table.write({"release": "a"}, by="ann", role=OPERATOR)
    assert table.write({"claim": {}})["claimed"]


@pytest.mark.parametrize(
    ("op", "reason"),
    [
        ({"set": "a", "values": {"n": 1.5}}, "bad_value"),
        ({"set": "a", "values": {"n": True}}, "bad_value"),
        ({"set": "a", "values": {"n": 2**53}}, "bad_value"),
        ({"set": "a", "values": {"x": "1e999"}}, "bad_value"),
        ({"set": "a", "values": {"due": "2027-02-30"}}, "bad_value"),
        ({"set": "a", "values": {"name": 7}}, "bad_value"),
        ({"set": "a", "values": {"name": "x" * 40_000}}, "too_large"),
        ({"set": "a", "values": {"nme": ""}}, "unknown_column"),
        ({"add": "a", "column": "x"}, "bad_value"),
        ({"add": "a", "column": "n", "by": 2**62}, "bad_value"),
        ({"set": "a", "delete": "a"}, "invalid"),
        ({"set": "a\nb"}, "invalid"),
        ({"claim": {"where": ["name~a"]}}, "bad_where"),
        ({"claim": {"where": ["~a"]}}, "unknown_column"),
    ],
)
def test_one_bad_operation_undoes_the_whole_write(op, reason):
    table = Table()
    with pytest.raises(Rejected) as refused:
        table.write({"append": {"n": 1}}, op, columns={"more": "text"})
    assert refused.value.reason == reason
    assert (table.select().row_count, table.select().columns) == (0, COLUMNS)


def test_columns_are_added_but_not_changed_and_new_ids_skip_those_in_use():
    table = Table()
    filled = {"set": "", "values": {}, "add": "", "delete": None, "claim": {}, "append": {"n": "7"}}
    assert table.write({"set": 2}, filled, {"append": {}})["ids"] == ["3", "4"]
    table.write({"set": "3", "values": {"a=b": "c", "n": None}}, columns={"a=b": "text"})
    assert (table.ids("a=b=c"), table.ids("a=b="), table.ids("n!=")) == ("3", "24", "")
    with pytest.raises(Rejected, match="cannot change"):
        table.write(columns={"n": "text"})


def test_a_query_filters_orders_and_pages_without_a_gap():
    table = Table()
    rows = {
        "a": ("Äpfel", 10),
        "b": ("pear", None),
        "c": (None, 9),
        "d": ("Zed", 10),
        "e": ("x", -1),
    }
    table.write(*({"set": id, "values": {"name": s, "n": n}} for id, (s, n) in rows.items()))
    asked = {"n>=9": "acd", "n != 10": "bce", "name~äPF": "a", "name='pear'": "b", "id>c": "de"}
    asked |= {"~ÄPF": "a", "~ 'pear'": "b", "~-1": "e", "~None": ""}
    assert {where: table.ids(where) for where in asked} == asked
    for order, wanted in {"": "abcde", "n": "ecadb", "-n": "adceb", "name": "bedac"}.items():
        found, after = "", ""
        while after is not None:
            page = table.select(order=order, after=after, max_bytes=1)
            found, after = found + page.rows[0].id, page.next
        assert found == wanted
    for where in ("n", "n>", "n=x", "m=1", "n~1"):
        with pytest.raises(Rejected):
            table.ids(where)
    for after in ("x", '[false,"a",1]'):
        with pytest.raises(Rejected, match="`after` must be"):
            table.ids(order="n", after=after)


@pytest.mark.parametrize(("limit", "value"), [("MAX_ROWS", 2), ("MAX_STORE_BYTES", 60)])
def test_a_full_store_takes_a_row_after_one_is_deleted(limit, value, monkeypatch):
    monkeypatch.setattr(columns, limit, value)
    table = Table()
    table.write({"set": "a"}, {"set": "b"})
    with pytest.raises(Rejected, match="a store has at most"):
        table.write({"set": "c"})
    table.write({"delete": "a"}, {"set": "c"})
    assert table.ids() == "bc"
