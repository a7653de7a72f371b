"""`LeasedMailboxes` and `MailboxOrder` over a log with scripted faults, as a state machine.

Checked: only settled messages are deleted, no message is in flight twice under one lease, every
message is delivered in the end, and the owner is silent once nothing is left to do.
"""

import asyncio
import contextlib

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from actors.delivery import Dead, Done, Requeue, Retry
from actors.ports import Unavailable
from actors.system.virtual import VirtualLoop
from tests.testing.conformance.scripted_log import FAULTS, MAILBOX, ScriptedLog, Storage

pytestmark = pytest.mark.certifies(284, 288)

VERDICTS = (Done(), Requeue(), Retry(0.5), Retry(90.0), Dead("failed"))
FOREVER_S = 1e6

TURNS = st.lists(
    st.tuples(st.integers(0, 5), st.sampled_from([*VERDICTS, Done(), None]), st.booleans()),
    min_size=1,
    max_size=3,
)
"""Which message in flight, its verdict, and whether the turn calls `begin`."""


class Owners(RuleBasedStateMachine):
    """Two nodes own one mailbox alternately. Time passes only where a rule advances it."""

    def __init__(self):
        super().__init__()
        self.loop = VirtualLoop()
        self.storage = Storage()
        self.nodes = [ScriptedLog(self.storage), ScriptedLog(self.storage)]
        self.epoch = 0
        self.fetching = None
        self.in_flight = {}
        self.outdated = []  # deliveries that have a verdict or belong to an earlier lease
        self.leader_was_stale = False
        self._acquire(0)

    # -- the log ------------------------------------------------------------------------

    @initialize(messages=st.integers(0, 5), lag=st.integers(0, 4))
    def fill(self, messages, lag):
        self.storage.lag = lag
        self.publish(messages, announced=True)

    @rule(messages=st.integers(1, 3), announced=st.booleans())
    def publish(self, messages, announced):
        for _ in range(messages):
            self.storage.publish()
        if announced:
            self.announce()

    @rule()
    def announce(self):
        self.node.announce()

    @rule(fault=st.sampled_from(("stale_leader", *FAULTS)), times=st.sampled_from([1, 2, 8]))
    def inject(self, fault, times):
        self.storage.faults[fault] = times
        self.leader_was_stale |= fault == "stale_leader"

    @rule(lag=st.integers(0, 6), latency_s=st.sampled_from([0.0, 0.001, 0.03]))
    def slow_down(self, lag, latency_s):
        self.storage.lag, self.storage.latency_s = lag, latency_s

    @rule(seconds=st.sampled_from([0.001, 0.05, 1.0, 100.0]))
    def wait(self, seconds):
        self._run(asyncio.sleep(seconds))

    # -- the owner ----------------------------------------------------------------------

    @rule(most=st.integers(1, 4), seconds=st.sampled_from([0.0, 0.002, 0.5, 0.5, 30.0]))
    def fetch(self, most, seconds):
        """Start a fetch unless one is outstanding. It may outlast this rule."""
        if self.fetching is None:
            self.fetching = self.loop.create_task(self._fetch(most))
        self._run(asyncio.wait({self.fetching}, timeout=seconds))

    @precondition(lambda self: self.fetching)
    @rule(cancel=st.booleans())
    def interrupt(self, cancel):
        if cancel:
            self.fetching.cancel()
        else:
            self.attachment.recall()
        self._end_fetch()

    @precondition(lambda self: self.in_flight)
    @rule(turns=TURNS)
    def work(self, turns):
        """Run turns in any order. A turn without a verdict keeps running."""
        for index, verdict, begin in turns:
            if self.in_flight:
                delivery = list(self.in_flight.values())[index % len(self.in_flight)]
                if begin:  # blocks while an isolated turn is still running
                    self._run(self._within(self.node.leased.begin([delivery]), 5))
                if verdict is not None:
                    self._settle(delivery, verdict)

    @precondition(lambda self: self.outdated)
    @rule(index=st.integers(0, 20), verdict=st.sampled_from([Requeue(), Retry(0.5)]))
    def settle_late(self, index, verdict):
        node, delivery = self.outdated[index % len(self.outdated)]
        self._run(self._within(node.leased.settle([(delivery, verdict)]), 5))

    @rule(how=st.sampled_from(["release", "abandon", "crash"]), node=st.integers(0, 1))
    def change_owner(self, how, node):
        if how == "release":
            self._run(self.node.leased.release(self.attachment))
        elif how == "abandon":
            self.node.leased.abandon(self.attachment)
        else:
            self.node.leased.close()
        self._end_fetch()
        self.outdated += [(self.node, one) for one in self.in_flight.values()]
        self.in_flight.clear()
        self._acquire(node)

    @rule(
        messages=st.integers(1, 3),
        stale=st.sampled_from([0, 0, 1, 8]),
        turns=TURNS,
        successor=st.sampled_from([None, None, 0, 1]),
    )
    def serve(self, messages, stale, turns, successor):
        """Run a complete round, which single random rules would rarely produce."""
        self.publish(messages, announced=True)
        if stale:
            self.inject("stale_leader", stale)
        self.fetch(3, 0.5)
        self.work(turns)
        if successor is not None:
            self.change_owner("release", successor)

    # -- checks -------------------------------------------------------------------------

    @invariant()
    def no_rule_is_broken(self):
        assert self.storage.errors == []

    def teardown(self):
        try:
            if not self.storage.errors:
                self._drain()
        finally:
            for node in self.nodes:
                node.leased.close()
            tasks = asyncio.all_tasks(self.loop)
            for task in tasks:
                task.cancel()
            if tasks:
                self.loop.run_until_complete(asyncio.wait(tasks))
            self.loop.close()

    def _drain(self):
        """Without new faults or messages, the owner empties the mailbox and sends nothing more."""
        self.announce()
        for _ in range(100):
            for delivery in list(self.in_flight.values()):
                self._settle(delivery, Done())
            self.fetch(3, 600.0)
            if not self.in_flight:
                break
        assert self.storage.stored == (), "these messages are never delivered"
        requests = self.storage.requests.total()
        self.wait(600.0)
        assert self.storage.requests.total() == requests, "an idle owner makes requests"
        self.no_rule_is_broken()

    # -- inside -------------------------------------------------------------------------

    def _acquire(self, node):
        self.epoch += 1
        self.node = self.nodes[node]
        self.attachment = self._run(self.node.leased.attach(MAILBOX, self.epoch))
        self.counts = {}
        self.finished = {one for one in self.storage.settled if one not in self.storage.stored}

    async def _fetch(self, most):
        deliveries = await self.node.leased.fetch(self.attachment, most, FOREVER_S)
        assert len(deliveries) <= most
        for one in deliveries:
            assert one.body == b"%d" % one.position
            assert one.position not in self.in_flight, "it is in flight twice"
            assert one.count > self.counts.get(one.position, 0)
            # Only a deposed leader can bring back what was deleted.
            assert self.leader_was_stale or one.position not in self.finished, "it was settled"
            self.in_flight[one.position], self.counts[one.position] = one, one.count

    def _end_fetch(self):
        if self.fetching is not None:
            self._run(asyncio.wait({self.fetching}, timeout=0.001))
            assert self.fetching is None, "the fetch did not end at once"

    def _settle(self, delivery, verdict):
        del self.in_flight[delivery.position]
        self.outdated.append((self.node, delivery))
        if isinstance(verdict, Done | Dead):
            self.storage.settled.add(delivery.position)
            self.finished.add(delivery.position)
            del self.counts[delivery.position]
        self._run(self._within(self.node.leased.settle([(delivery, verdict)]), 10))

    async def _within(self, call, seconds):
        with contextlib.suppress(Unavailable, TimeoutError):
            await asyncio.wait_for(call, seconds)

    def _run(self, coroutine):
        result = self.loop.run_until_complete(coroutine)
        if self.fetching is not None and self.fetching.done():
            fetch, self.fetching = self.fetching, None
            if not fetch.cancelled():
                fetch.result()
        return result


FEW = settings(
    max_examples=60,
    stateful_step_count=20,
    derandomize=True,
    database=None,
    deadline=None,
    report_multiple_bugs=False,
    suppress_health_check=list(HealthCheck),
)


def test_a_few_histories():
    run_state_machine_as_test(Owners, settings=FEW)


@pytest.mark.campaign
@pytest.mark.timeout(1800)
def test_many_histories():
    run_state_machine_as_test(Owners, settings=settings(FEW, max_examples=5000))


@contextlib.contextmanager
def owners():
    machine = Owners()
    try:
        yield machine
    finally:
        machine.teardown()


def test_a_message_arrives_however_long_a_deposed_leader_answers():
    with owners() as machine:
        machine.publish(1, announced=True)
        machine.fetch(1, 1.0)
        machine.slow_down(lag=1, latency_s=0.0)
        machine.inject("stale_leader", 8)
        machine.publish(1, announced=True)
        machine.fetch(1, 300.0)
        assert list(machine.in_flight) == [2, 4]


def test_a_stale_replica_does_not_bring_back_what_the_previous_owner_deleted():
    with owners() as machine:
        machine.publish(1, announced=True)
        machine.fetch(1, 1.0)
        machine.work([(0, Done(), True)])
        machine.change_owner("release", node=1)
        machine.announce()
        machine.fetch(1, 1.0)
        machine.slow_down(lag=2, latency_s=0.0)
        machine.publish(1, announced=True)
        machine.fetch(1, 1.0)
        assert list(machine.in_flight) == [4]
