"""The steps of a script for one leased mailbox, and how hypothesis draws a script."""

from typing import Final

from hypothesis import strategies as st
from msgspec import Struct

from actors.delivery import Dead, Done, Requeue, Retry, Verdict

CLIENTS: Final = 2
SHORT_S: Final = 0.05
"""A backoff that the player always waits out, so that no answer depends on timing."""
LONG_S: Final = 3600.0


class Publish(Struct, frozen=True):
    messages: int
    client: int


class Fetch(Struct, frozen=True):
    """The owner fetches without waiting, and begins a turn with the first `begun` deliveries."""

    most: int
    begun: int


class Settle(Struct, frozen=True):
    """Verdicts on the deliveries seen so far, counted from the last. They may be outdated."""

    verdicts: tuple[tuple[int, Verdict], ...]


class ChangeOwner(Struct, frozen=True):
    """The owner leaves by `release`, `abandon`, `stop` or `crash`, and `client` attaches."""

    how: str
    client: int


class Recreate(Struct, frozen=True):
    """Delete the mailbox under its owner and create it again."""

    client: int


class RestartBroker(Struct, frozen=True):
    """Kill the broker and start it on the same storage."""


_clients = st.integers(0, CLIENTS - 1)
_verdicts = st.sampled_from(
    [Done(), Requeue(), Retry(SHORT_S), Done(), Retry(LONG_S), Dead("failed"), Retry(0.0)]
)
_publish = st.builds(Publish, st.integers(1, 3), _clients)
_fetch = st.builds(Fetch, st.integers(1, 4), st.integers(0, 2))
_settle = st.builds(
    Settle, st.lists(st.tuples(st.integers(0, 3), _verdicts), min_size=1, max_size=3).map(tuple)
)
_change = st.builds(ChangeOwner, st.sampled_from(["release", "abandon", "stop", "crash"]), _clients)
_events = st.sampled_from(
    [st.none(), *[_change] * 8, st.builds(Recreate, _clients), st.just(RestartBroker())]
).flatmap(lambda event: event)


def scripts(rounds: int) -> st.SearchStrategy[tuple[object, ...]]:
    """Each round publishes, fetches and settles, and has one other event before or after that."""
    one = st.tuples(_publish, _fetch, st.tuples(_settle, _events).flatmap(st.permutations))
    return st.lists(one, min_size=rounds, max_size=rounds).map(_flatten)


def _flatten(rounds):
    steps = (step for publish, fetch, rest in rounds for step in (publish, fetch, *rest))
    return tuple(step for step in steps if step is not None)
