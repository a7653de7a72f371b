"""Records and a file of the first state log format. Never change the files in `state_log_1`.

A .txt file holds sequence, broker time, subject and bytes of each record. file.sql is the copy of
records.txt in a build that had to retain records 15 and 16. tracker.sql and pages.sql are the
copies of the .txt files of those names.
"""

from pathlib import Path

import apsw
import pytest

from crewlet.broker.logs import LogEntry
from crewlet.features.knowledge.pages import questions as pages
from crewlet.features.knowledge.pages.domain import PAGES
from crewlet.features.work.tracker.domain import TRACKER
from crewlet.features.work.tracker.reads import questions as work
from crewlet.storage.statelog import envelope, schema
from crewlet.storage.statelog.copy import transaction
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import WriteRefused
from crewlet.storage.statelog.sqlite import store
from crewlet.testing.statelog import DomainTester
from crewlet.testing.statelog.registers import BUMP, LIMIT, LIST, REGISTERS, SET, Amount, Under

FROZEN = Path(__file__).parent / "state_log_1"

VERDICTS = [
    *("apply", "apply", "raced", "copy", "apply", "apply", "deleted", "apply", "evicted"),
    *("apply", "raced", "apply", "overtaken", "apply", "apply", "apply", "apply"),
]
ROWS = {"a": 6, "b": 4, "shelf/ü": 7}


def records(file="records.txt"):
    lines = (line.split(b" ", 3) for line in (FROZEN / file).read_bytes().splitlines())
    return [LogEntry(int(seq), name.decode(), data, int(at)) for seq, at, name, data in lines]


def from_records():
    copy = DomainTester(REGISTERS)
    return copy, transaction.apply_batch(copy.db, REGISTERS, records())


def test_stored_records_get_the_same_verdicts_and_rows():
    copy, batch = from_records()
    assert [outcome.verdict for outcome in batch.outcomes] == VERDICTS
    assert copy.read(LIST, Under()) == ROWS
    assert (str(copy.position), batch.checkpoint.evicted) == (f"{REGISTERS.stream}@2:17", {"n2"})


def test_this_build_writes_the_same_bytes():
    for entry in records():
        assert envelope.encode(envelope.decode(entry.body)) == entry.body


def test_a_field_of_a_later_build_does_not_hide_the_envelope():
    data = records()[0].body
    assert envelope.decode(data[:-1] + b',"later":{"x":1}}') == envelope.decode(data)


def test_a_stored_file_opens_whole_and_applies_what_it_retained(tmp_path):
    copy = DomainTester(REGISTERS)
    copy.db = copy.tables.db = apsw.Connection(str(tmp_path / "registers.db"))
    copy.db.execute((FROZEN / "file.sql").read_text(encoding="utf-8")).fetchall()
    assert store.inspect(tmp_path / "registers.db", REGISTERS).retained == 2
    copy.upgrade(REGISTERS)
    assert copy.read(LIST, Under()) == ROWS
    assert copy.digest() == from_records()[0].digest()
    assert [wake.text for wake in copy.wakes()] == ["a is 5", "shelf/ü is 6"]

    op_ids = [envelope.decode(entry.body).op for entry in records()]
    assert copy.write(SET, Amount("a", 5, "dev"), op_id=op_ids[0]).result == {"value": 5}
    with pytest.raises(Rejected, match="would be"):
        copy.write(BUMP, Amount("b", LIMIT + 1), op_id=op_ids[4])
    with pytest.raises(WriteRefused, match="deleted"):
        copy.write(SET, Amount("gone"))
    copy.db.close()


def applied(domain):
    copy = DomainTester(domain)
    batch = transaction.apply_batch(copy.db, domain, records(f"{domain.name}.txt"))
    assert batch.failures == {}
    assert {outcome.entry.verdict for outcome in batch.outcomes} == {"applied"}
    return copy


def from_file(domain):
    copy = DomainTester(domain)
    copy.db = copy.tables.db = apsw.Connection(":memory:")
    copy.db.execute((FROZEN / f"{domain.name}.sql").read_text(encoding="utf-8")).fetchall()
    schema.prepare(copy.db, domain)
    return copy


@pytest.mark.parametrize("domain", [TRACKER, PAGES], ids=["tracker", "pages"])
def test_a_stored_file_of_a_domain_equals_a_new_copy_of_its_records(domain):
    old, new = from_file(domain), applied(domain)
    assert (old.digest(), old.position, old.wakes()) == (new.digest(), new.position, new.wakes())
    tables = "SELECT name FROM sqlite_schema ORDER BY name"
    assert old.tables.all(tables) == new.tables.all(tables)


@pytest.mark.parametrize("opened", [applied, from_file])
def test_stored_records_of_the_tracker_give_the_same_items(opened):
    copy = opened(TRACKER)
    item = copy.read(work.SHOW, work.SHOW.args(key="ENG-1"))
    assert (item.key, item.title, item.body) == ("OPS-1", "Sign-up is blank", "On phones.")
    assert (item.state, item.assignee, item.priority, item.version) == ("done", "dev", "high", 3)
    assert (list(item.labels), item.due, item.cost.tokens) == (["bug", "ui"], "2026-02-01", 1200)
    assert [one.key for one in item.blocks] == ["ENG-2"]
    assert [one.text for one in item.comments] == ["Which browser?", "Only there."]
    with pytest.raises(Rejected):
        copy.read(work.SHOW, work.SHOW.args(key="ENG-3"))


@pytest.mark.parametrize("opened", [applied, from_file])
def test_stored_records_of_the_pages_give_the_same_pages(opened):
    copy = opened(PAGES)
    page = copy.read(pages.GET, pages.GET.args(page="eng/Runbook"))
    assert (page.id, page.title, page.body) == ("bde4fad39792", "Operations", "Drain it.")
    assert (page.version, page.owner, page.by) == (2, "dev", "qa")
    assert copy.read(pages.GET, pages.GET.args(page="595d5002df2c")).trashed
