"""The migration survives a kill at each step, and the loss of its node after each of its writes.

The cases follow from `STEPS` and from the modules in `samples`, so a new step needs only data.
"""

import asyncio
import pkgutil
import re
import shutil
import signal
from collections import Counter
from contextlib import ExitStack, asynccontextmanager
from datetime import UTC, datetime
from functools import cache
from hashlib import sha256
from importlib import import_module

import pytest

from actors.protocol_version import PROTOCOL
from actors.system import SystemClock
from crewlet.agents.conversation.transcripts.upgrade import MOVE_LOGS
from crewlet.broker import open_broker
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.batch_write import TTL
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.settings import StreamSettings
from crewlet.broker.upgrade import Step
from crewlet.broker.upgrade.lock import FLEET, MIGRATION, Row
from crewlet.broker.upgrade.migration import Migration
from crewlet.node.upgrade import STEPS
from tests.end_to_end.commands import crewlet
from tests.upgrade import samples
from tests.upgrade.deployment import CURRENT
from tests.upgrade.samples import logs_and_notes

pytestmark = [pytest.mark.real, pytest.mark.timeout(900), pytest.mark.certifies(2521)]

SAMPLES = [one.name for one in pkgutil.iter_modules(samples.__path__)]
CHANGES = ("UPDATE", "PURGE", "DELETE", "CREATE")
ROW = names.keys_of(FLEET, MIGRATION.layout)
MOST_CUTS = 80
"""Of a sample with more writes, evenly spaced ones are tried."""


class StoppedClock(SystemClock):
    """Times that a step stores are then equal in all runs."""

    def __init__(self):
        super().__init__()
        self._at = datetime.now(UTC)

    def now(self):
        return self._at


class Run:
    """One start on a data folder. After `cut` writes, the server hears nothing more of it."""

    def __init__(self, clock, cut=0):
        self.writes = Counter()
        self._clock = clock
        self._cut = cut
        self._step = ""
        self._is_dead = asyncio.Event()

    async def migrate(self, broker):
        connection = broker._connection
        connection.request = lambda *args, **named: self._request(connection, *args, **named)
        migration = Migration(
            broker=broker,
            steps=[self._counted(step) for step in STEPS],
            clock=self._clock,
            settings=StreamSettings(),
            node_id="n",
            protocol=PROTOCOL,
            ttl_s=600,
            alone=True,
        )
        work, death = map(asyncio.ensure_future, (migration.run(), self._is_dead.wait()))
        await asyncio.wait({work, death}, return_when=asyncio.FIRST_COMPLETED)
        if work.done():
            work.result()
        for task in (work, death):
            task.cancel()
        await asyncio.wait({work, death})
        del connection.request

    def _counted(self, step):
        async def run(upgrade):
            self._step = step.name
            await step.run(upgrade)
            self._step = ""

        return Step(step.name, run)

    async def _request(self, connection, subject, *args, **named):
        if self._cut and self.writes.total() >= self._cut:
            self._is_dead.set()
            await asyncio.Event().wait()
        is_write = not subject.startswith("$JS.API.") or any(f".{x}." in subject for x in CHANGES)
        self.writes[self._step] += is_write
        return await NatsConnection.request(connection, subject, *args, **named)


@asynccontextmanager
async def opened(data):
    broker = await open_broker(StreamSettings(), node_id="n", data_dir=data)
    try:
        yield broker
    finally:
        await broker.stop()


def with_previous_resolved(body, bodies):
    """Replace the sequence by which a log's segment names the one before it with that one's digest.

    A step that writes a log again gets other sequences after a kill.
    """

    def digest(match):
        return b"%b%b" % (match[1], sha256(bodies.get(int(match[2]), match[2])).digest())

    return re.sub(rb'\A(\{"conversation":[^\n]*"previous":)(\d+)', digest, body)


async def contents(broker):
    """Each stream's configuration, and the values that a reader finds, with whether they expire."""
    found = {}
    async for info in broker._api.pages("STREAM.LIST", "streams"):
        config = info["config"]
        found[config["name"]] = config
        keeps_history = config["max_msgs_per_subject"] < 0
        sequence, bodies = 1, {}
        while one := await broker._api.message(
            config["name"], {"seq": sequence, "next_by_subj": ">"}
        ):
            sequence = one.sequence + 1
            earlier = found.pop(one.subject, []) if keeps_history else []
            bodies[one.sequence] = body = with_previous_resolved(one.body, bodies)
            found[one.subject] = [*earlier, (body, TTL in one.headers)]
            if names.is_marker(one.headers) or (one.subject.startswith("$KV") and not one.body):
                del found[one.subject]
    # A node that dies after the last step leaves its name there.
    found[ROW] = (await MIGRATION.get(broker.store) or Row()).done
    return found


@pytest.fixture(scope="module")
def sample_of(tmp_path_factory):
    @cache
    def written(name):
        with ExitStack() as cleanup:
            module = import_module(f"{samples.__name__}.{name}")
            return module.write(tmp_path_factory.mktemp(name), cleanup)

    return written


async def migrated(sample, data, *runs):
    """Return the contents of a copy of the sample after these starts."""
    shutil.rmtree(data, ignore_errors=True)
    shutil.copytree(sample, data, ignore=shutil.ignore_patterns("*.sock"))
    for run in runs:
        async with opened(data) as broker:
            await run.migrate(broker)
            found = await contents(broker)
    return found


@pytest.mark.long
@pytest.mark.parametrize("name", SAMPLES)
def test_a_start_after_any_write_ends_with_the_same_data(name, sample_of, tmp_path):
    async def main(sample, data):
        clock = StoppedClock()
        whole = await migrated(sample, data, unbroken := Run(clock))
        writes = unbroken.writes.total()
        for cut in range(1, writes + 1, 1 + writes // MOST_CUTS):
            found = await migrated(sample, data, Run(clock, cut), Run(clock))
            # The short-lived rows of the release's node expire meanwhile.
            lost = [key for key in whole if key not in found and not is_brief(key)]
            assert (lost, found) == ([], {key: whole.get(key) for key in found}), cut

    asyncio.run(main(sample_of(name), tmp_path / "data"))


def is_brief(subject):
    return subject.startswith(("$KV.crewlet_status.", "$KV.crewlet_rates.", "$KV.crewlet_claims."))


@pytest.mark.long
def test_each_step_changes_a_sample(sample_of, tmp_path):
    writes = Counter()
    for name in SAMPLES:
        run = Run(StoppedClock())
        asyncio.run(migrated(sample_of(name), tmp_path / "data", run))
        writes += run.writes
    assert [step.name for step in STEPS if not writes[step.name]] == []


@pytest.mark.certifies(401)
def test_a_node_that_is_killed_at_each_step_goes_on_and_then_has_the_old_logs(tmp_path, cleanup):
    company, before = logs_and_notes.written(tmp_path, cleanup)
    old_env, company.code = company.env, CURRENT
    (company.folder / "upgrade_handler.py").write_text("async def work(turn): pass")
    points = ["upgrade_before_format", "upgrade_after_stream", "upgrade_after_format"]
    for step in STEPS:
        points += ["transcript_before_segment"] if step is MOVE_LOGS else []
        points += ["upgrade_after_step", "upgrade_after_step_stored"]

    for point in points:
        failpoint = {"CREWLET_FAILPOINT": f"{point}:1=kill", "CREWLET_TEST_BUILD": "1"}
        node = company.start(env=company.env | failpoint, wait=False)
        cleanup.callback(node.kill)
        assert node.process.wait(60) == -signal.SIGKILL, point
        assert "node_started" not in company.log.read_text().rpartition("migration_started")[2]

    node = company.up()
    assert logs_and_notes.logs(node) == before
    assert [row["text"] for row in company.cli("lesson", "ls", "--seat", "s1")] == ["Be brief."] * 3
    assert node.stop() == 0

    refused = crewlet(company.data, "up", company.file, "--port", "0", env=old_env)
    assert refused.returncode == 3 and "storage format 5" in refused.stderr, refused.stderr
