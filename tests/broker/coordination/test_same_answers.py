"""The memory store answers as a real server does. Its docstring has the exceptions."""

from contextlib import AsyncExitStack

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    precondition,
    rule,
    run_state_machine_as_test,
)

from crewlet.broker.memory import store as memory
from tests.broker.coordination.store_pair import BRIEF_S, Lease, Place, Revision, StorePair
from tests.broker.real import connected

pytestmark = pytest.mark.real

KEYS = ("a.x", "a.xy", "b")
SELECTIONS = ("", "a.", "a.x", "b")

keys = st.sampled_from(KEYS)
selections = st.sampled_from(SELECTIONS)
ages = st.sampled_from((None, BRIEF_S, 3600.0))
revisions = st.none() | st.integers(0, 40)
"""None is the key's current revision."""

WAITS = 2
"""Each takes a second."""


class BothStores(RuleBasedStateMachine):
    """A bucket in a log takes writes of all ages. One with its own log has a single age."""

    def __init__(self, run, pair: StorePair, kind: str) -> None:
        super().__init__()
        self._run = run
        self._pair = pair
        self._kind = kind
        self._writes = 0
        self._waits = 0
        self._waited_at = 0
        self._recorded: set[str] = set()
        run(pair.start())

    @initialize(age_s=ages)
    def choose_the_first_age(self, age_s):
        self._bucket = Place(self._kind, age_s)
        self._compare()

    def teardown(self):
        if self._writes > self._waited_at:
            self._call("pass_time")
            self._compare()

    def _call(self, method, *arguments):
        return self._run(self._pair.call(method, *arguments))

    def _write(self, method, age_s, *arguments):
        self._writes += 1
        bucket = self._bucket if self._kind == "own" else Place(self._kind, age_s)
        answer = self._call(method, bucket, *arguments)
        self._compare()
        return answer

    def _compare(self):
        self._call("list", self._bucket, "")
        self._call("names", self._bucket, "")

    def _value(self):
        return str(self._writes).encode()

    def _revision(self, key, number):
        if number is not None:
            return Revision(number % self._pair.revisions)
        entry = self._call("get", self._bucket, key)
        return entry[2] if entry else Revision(0)

    @rule(method=st.sampled_from(("create", "put")), age_s=ages, key=keys)
    def write(self, method, age_s, key):
        self._write(method, age_s, key, self._value())

    @rule(age_s=ages, key=keys, number=revisions)
    def update(self, age_s, key, number):
        self._write("update", age_s, key, self._value(), self._revision(key, number))

    @rule(age_s=ages, key=keys)
    def delete(self, age_s, key):
        self._write("delete", age_s, key)

    @rule(age_s=ages, key=keys, number=revisions)
    def delete_if(self, age_s, key, number):
        self._write("delete_if", age_s, key, self._revision(key, number))

    @precondition(lambda self: self._kind == "shared")
    @rule(age_s=ages, wanted=st.sets(keys, min_size=1, max_size=2), is_current=st.booleans())
    def record(self, age_s, wanted, is_current):
        """The server remembers for two minutes that a key was recorded."""
        if rows := dict.fromkeys(sorted(wanted - self._recorded), self._value()):
            refusal = self._write("record", age_s, rows, Lease(is_current))
            self._recorded.update(() if refusal else rows)

    @rule(selection=selections, number=st.integers(0, 40))
    def erase(self, selection, number):
        self._write("erase", None, selection, self._revision("", number))

    @rule(key=keys, prefix=selections)
    def read(self, key, prefix):
        self._call("get", self._bucket, key)
        self._call("list", self._bucket, prefix)
        self._call("names", self._bucket, prefix)
        if self._kind == "shared":
            self._call("keys", self._bucket, prefix, Lease(is_current=True), len(KEYS))

    @precondition(lambda self: self._kind == "history")
    @rule(selection=selections, number=st.integers(0, 40))
    def follow(self, selection, number):
        self._call("following", self._bucket, selection, self._revision("", number))

    @precondition(lambda self: self._waits < WAITS and self._writes >= self._waited_at + 4)
    @rule()
    def pass_time(self):
        self._waits += 1
        self._waited_at = self._writes
        self._call("pass_time")
        self._compare()


@pytest.fixture(scope="module")
def server(runner, tmp_path_factory):
    stack = AsyncExitStack()
    folder = tmp_path_factory.mktemp("server")
    yield runner.run(stack.enter_async_context(connected(folder, memory=False)))
    runner.run(stack.aclose())


def play(runner, server, monkeypatch, kind, examples):
    def machine():
        pair = StorePair(server.store)
        monkeypatch.setattr(memory, "_now", lambda: pair.now_s)
        return BothStores(runner.run, pair, kind)

    # Shrinking would wait for a second in each of its many tries.
    chosen = settings(
        max_examples=examples,
        stateful_step_count=40,
        phases=[Phase.generate],
        report_multiple_bugs=False,
        suppress_health_check=list(HealthCheck),
    )
    run_state_machine_as_test(machine, settings=chosen)


@pytest.mark.timeout(300)
@pytest.mark.parametrize(("kind", "examples"), [("shared", 10), ("own", 4), ("history", 5)])
def test_both_stores_give_the_same_answers(runner, server, monkeypatch, kind, examples):
    play(runner, server, monkeypatch, kind, examples)


@pytest.mark.campaign
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("kind", ["shared", "own", "history"])
def test_both_stores_give_the_same_answers_to_many_calls(runner, server, monkeypatch, kind):
    play(runner, server, monkeypatch, kind, 100)
