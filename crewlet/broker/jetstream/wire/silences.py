"""Tells a cluster's election from an outage, by how long a stream has not answered.

Each restart of a member can cause an election. The requests that meet it fail and are repeated,
which needs no person. `actors.retry.level_of` keeps their errors out of the warnings.
"""

import math
import re
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Final

from msgspec import Struct

from actors.ports import Unavailable
from crewlet.broker.logs import NoQuorum

ELECTION_S: Final = 30.0
"""How long a cluster may take to elect a leader. It leaves time for a repeated vote."""

MAX_SILENCES: Final = 50_000
"""So many kinds of requests are watched at once. The failure of a further one is a warning."""

_TARGET: Final = re.compile(r"\$JS\.API\.[A-Z.]+\.\w+|[^.]*\.?[^.]*")
"""The start of a subject, up to its stream or bucket. The rest can differ from try to try."""


class NoAnswer(Unavailable):
    """The request has timed out, or found no leader that could serve it."""


class NoLeader(NoQuorum):
    """The same for a request to a state log."""


class Silences:
    """Since when each kind of request has had no answer."""

    def __init__(self, may_be_electing: Callable[[], bool]) -> None:
        self._may_be_electing = may_be_electing
        self._since: dict[str, float] = {}

    def watching(self, subject: str) -> AbstractContextManager[None]:
        """Set `is_brief` on the error of a request that has been unanswered for under ELECTION_S.

        Only NoAnswer and NoLeader fit an election. Any other end of the block is an answer, also a
        refusal, unless the block is cancelled.
        """
        return _RequestWatch(self, subject)

    def watching_topic(self, verb: str, topic: str) -> AbstractContextManager[None]:
        """`watching` for work that can fail for one topic while its stream serves others."""
        return self.watching(f"{verb} {topic.replace('.', ' ')}")

    def _silent_s(self, subject: str) -> float:
        target, now = _target_of(subject), time.monotonic()
        if len(self._since) < MAX_SILENCES:
            self._since.setdefault(target, now)
        return now - self._since.get(target, -math.inf)

    def ended(self, subject: str, error: BaseException | None) -> None:
        if isinstance(error, (NoAnswer, NoLeader)):
            error.is_brief = self._silent_s(subject) < ELECTION_S and self._may_be_electing()
        elif self._since and (error is None or isinstance(error, Exception)):
            self._since.pop(_target_of(subject), None)


class _RequestWatch(Struct):
    """Each request has one, and a generator would cost three times as much."""

    silences: Silences
    subject: str

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        self.silences.ended(self.subject, error)


def _target_of(subject: str) -> str:
    match = _TARGET.match(subject)
    assert match is not None
    return match[0]
