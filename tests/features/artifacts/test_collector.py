"""No blob is deleted until the log has not named it for 24 hours."""

from datetime import timedelta
from types import SimpleNamespace

import pytest

from actors.system import run_virtual
from crewlet import Rejected
from crewlet.broker.memory.blobs import MemoryBlobs, StoredBlobs
from crewlet.features.artifacts.files import commands, names, operations
from crewlet.features.artifacts.files.arguments import (
    GivenFile,
    OfArtifact,
    OfFile,
    Publish,
    SetTrashed,
)
from crewlet.features.artifacts.files.collector import collect
from crewlet.features.artifacts.files.domain import ARTIFACTS
from crewlet.features.artifacts.files.hosting import Hosting
from crewlet.features.artifacts.files.records import Content, Stage
from crewlet.framework.domains.parts import LogAccess
from crewlet.testing.statelog.domain_tester import TESTER, DomainTester

pytestmark = pytest.mark.certifies(235)


class Shelf:
    """One copy and its blobs. `skew` is how far the node's clock is ahead of the broker's."""

    def __init__(self):
        self.tester, self.stored, self.skew = DomainTester(ARTIFACTS), StoredBlobs(), timedelta()
        self.blobs = MemoryBlobs(self.stored, lambda: True)
        self.clock = SimpleNamespace(now=lambda: self.tester.now + self.skew)
        hosting = Hosting(self.blobs, 2**30)
        self.access = LogAccess(service=self, company=None, by=TESTER, provided=[hosting])

    async def read(self, question, args, **_):
        return self.tester.answer(question, args)

    async def write(self, command, args, by, op_id=""):
        return self.tester.write(command, args, by=by, op_id=op_id or None)

    async def publish(self, key, text):
        files = (GivenFile(path="a", text=text),)
        return await operations.publish(self.access, Publish(key=key, files=files))

    async def text(self, key, version=0):
        return (await operations.file_of(self.access, OfFile(artifact=key, version=version)))[1]

    def purge(self, key):
        self.tester.write(commands.TRASH, SetTrashed(artifact=key, trashed=True))
        self.tester.write(commands.PURGE, OfArtifact(artifact=key))

    async def after(self, hours):
        """What is left after a round of the collector, this much later."""
        self.tester.now += timedelta(hours=hours)
        await collect(self, self.blobs)
        return sorted(data.decode() for data in self.stored.data.values())


def on_shelf(test):
    shelf = Shelf()
    run_virtual(lambda: test(shelf))
    assert shelf.tester.replayed().digest() == shelf.tester.digest()


def test_an_old_blob_stays_for_a_day_after_its_last_name_has_gone():
    async def test(shelf):
        for key, text in (("a", "own"), ("b", "shared"), ("c", "shared")):
            await shelf.publish(key, text)
        records = len(shelf.tester.log)
        assert await shelf.after(1000) == ["own", "shared"]
        assert len(shelf.tester.log) == records
        shelf.purge("a")
        shelf.purge("b")
        shelf.skew = timedelta(days=30)
        assert await shelf.after(23.9) == ["own", "shared"]
        assert await shelf.after(0.2) == ["shared"]

    on_shelf(test)


def test_a_blob_that_is_named_again_stays():
    async def test(shelf):
        await shelf.publish("a", "text")
        shelf.purge("a")
        await shelf.after(23)
        await shelf.publish("a", "text")
        assert await shelf.after(100) == ["text"]

    on_shelf(test)


def test_a_stray_waits_a_day_from_when_it_was_found_and_then_cannot_be_named():
    async def test(shelf):
        await shelf.publish("a", "named")
        id = names.blob_id(int(shelf.tester.now.timestamp() * 10**6), "ff")
        await shelf.blobs.put(id, b"stray")
        assert await shelf.after(100) == await shelf.after(23.9) == ["named", "stray"]
        assert await shelf.after(0.2) == ["named"]
        with pytest.raises(Rejected, match="more than 12 hours old"):
            shelf.tester.write(commands.STAGE, Stage((Content("0" * 64, 5, (id,)),)))

    on_shelf(test)


def test_a_collection_during_a_publish_that_reuses_the_bytes_loses_nothing():
    async def test(shelf):
        await shelf.publish("a", "text")
        shelf.purge("a")

        async def collected_meanwhile(id):
            del shelf.blobs.has
            await shelf.after(25)
            return True

        shelf.blobs.has = collected_meanwhile
        await shelf.publish("b", "text")
        assert await shelf.text("b") == b"text"

    on_shelf(test)


def test_an_artifact_keeps_its_last_hundred_versions():
    async def test(shelf):
        for number in range(1, 103):
            await shelf.publish("a", str(number))
        assert await shelf.text("a", 3) == b"3"
        with pytest.raises(Rejected, match="has the versions 3 to 102"):
            await shelf.text("a", 2)
        assert (len(await shelf.after(1)), len(await shelf.after(24))) == (102, 100)

    on_shelf(test)


def test_a_purged_text_that_the_broker_brings_back_cannot_be_read_and_goes_again():
    async def test(shelf):
        await shelf.publish("a", "secret")
        (id,) = await shelf.blobs.ids()
        shelf.purge("a")
        assert await shelf.after(25) == []
        await shelf.blobs.put(id, b"secret")
        with pytest.raises(Rejected):
            await shelf.text("a")
        assert await shelf.after(1) == ["secret"]
        assert await shelf.after(25) == []

    on_shelf(test)
