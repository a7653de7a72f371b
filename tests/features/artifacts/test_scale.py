"""Ten times the usual size costs at most ten times the work, counted in steps of SQLite."""

import pytest

from actors.system import run_virtual
from crewlet.features.artifacts.files import questions
from crewlet.features.artifacts.files.arguments import ListArtifacts, ShowArtifact
from tests.features.artifacts.test_collector import Shelf
from tests.features.artifacts.test_data import Table

pytestmark = pytest.mark.long


def steps(db, work):
    counted = []
    db.set_progress_handler(lambda: bool(counted.append(1)), 10)
    work()
    db.set_progress_handler(None)
    return len(counted) + 1


def size(db):
    return db.pragma("page_count")


def costs_of_artifacts(count):
    shelf = Shelf()
    tester = shelf.tester

    async def fill():
        for n in range(count):
            await shelf.publish(f"k{n % (count // 2)}", f"text {n}")

    run_virtual(fill)
    constant = {
        "publish": lambda: run_virtual(lambda: shelf.publish("k1", "new")),
        "show": lambda: tester.read(questions.SHOW, ShowArtifact(artifact="k2")),
        "list": lambda: tester.read(questions.LIST, ListArtifacts()),
        "item": lambda: tester.read(questions.LIST, ListArtifacts(item="none")),
        "purge": lambda: shelf.purge("k3"),
    }
    found = {name: steps(tester.db, work) for name, work in constant.items()}
    collect = steps(tester.db, lambda: run_virtual(lambda: shelf.after(25)))
    return found, {"collect": collect, "size": size(tester.db)}


def costs_of_a_store(count):
    table = Table()
    for start in range(0, count, 500):
        table.write(*({"append": {"name": f"row {n}", "n": n}} for n in range(start, start + 500)))
    constant = {
        "set": lambda: table.write({"set": str(count), "values": {"ok": True}}),
        "add": lambda: table.write({"add": "7", "column": "n"}),
        "replace": lambda: table.write({"delete": "9"}, {"append": {}}),
        "claim": lambda: table.write({"claim": {}}),
    }
    db = table.tester.db
    found = {name: steps(db, work) for name, work in constant.items()}
    linear = {
        "last claim": lambda: table.write({"claim": {"where": ["ok=true"]}}),
        "query": lambda: table.select("n>5", order="-name"),
    }
    return found, {name: steps(db, work) for name, work in linear.items()} | {"size": size(db)}


@pytest.mark.parametrize(("costs", "usual"), [(costs_of_artifacts, 500), (costs_of_a_store, 1000)])
def test_at_ten_times_the_usual_size(costs, usual):
    for small, large, most in zip(costs(usual), costs(10 * usual), (1.5, 10.5), strict=True):
        ratios = {name: large[name] / small[name] for name in small}
        assert max(ratios.values()) <= most, ratios
