"""The registry has every table, and every bucket has a table."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

import crewlet
from crewlet.node.tables import all_tables

ROOT = Path(crewlet.__file__).parent
SOURCES = {
    ".".join(path.relative_to(ROOT.parent).with_suffix("").parts): path.read_text()
    for path in ROOT.rglob("*.py")
    if "testing" not in path.parts
}

WITHOUT_TABLE = {
    "attempts": "the JetStream broker's own counts, which do not pass through the store",
    "polls": "only a migration reads it",
    "status": "it has no rows",
}


@pytest.mark.real
@pytest.mark.quick
def test_a_fresh_process_finds_each_table():
    code = "import sys, crewlet.node.tables as t; t.all_tables(); print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    declaring = {name for name, text in SOURCES.items() if "Final = StoreTable" in text}
    assert declaring - set(imported) == set(), "add it to LAZY in crewlet/node/tables.py"


def test_each_bucket_has_a_table():
    buckets = {name for text in SOURCES.values() for name in re.findall(r'Bucket\("(\w+)"', text)}
    assert buckets - {table.bucket.name for table in all_tables()} == set(WITHOUT_TABLE)


def test_no_table_is_declared_twice():
    shapes = [re.sub(r"\{\w+\}", "{}", table.name) for table in all_tables()]
    assert sorted(shapes) == sorted(set(shapes))


def test_a_backup_leaves_out_no_row_of_another_table():
    for table in all_tables():
        if table.backup in ("never", "not_restored"):
            others = (one for one in all_tables() if one.bucket.name == table.bucket.name)
            covered = [one for one in others if one.layout.startswith(table.stored_key())]
            assert covered == [table]
