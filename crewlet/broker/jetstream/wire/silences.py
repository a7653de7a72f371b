"""Tells a cluster's election from an outage, by how long a stream has not answered.

Each restart of a member can cause an election. The requests that meet it fail and are repeated,
which needs no person. `actors.retry.level_of` keeps their errors out of the warnings.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Final

from actors.ports import Unavailable
from crewlet.broker.logs import NoQuorum

ELECTION_S: Final = 30.0
"""How long a cluster may take to elect a leader. It leaves time for a repeated vote."""

_TARGET: Final = re.compile(r"\$JS\.API\.[A-Z.]+\.\w+|[^.]*\.?[^.]*")
"""The start of a subject, up to its stream or bucket. The rest can differ from try to try."""


class Silences:
    """Since when each kind of request has had no answer."""

    def __init__(self, may_be_electing: Callable[[], bool]) -> None:
        self._may_be_electing = may_be_electing
        self._since: dict[str, float] = {}

    @contextmanager
    def watching(self, subject: str) -> Iterator[None]:
        """Set `is_brief` on the error of a request that has been unanswered for under ELECTION_S.

        Any other end of the block is an answer, also a refusal, unless the block is cancelled.
        """
        try:
            yield
        except (Unavailable, NoQuorum) as error:
            now = time.monotonic()
            since = self._since.setdefault(_target_of(subject), now)
            error.is_brief = self._may_be_electing() and now - since < ELECTION_S
            raise
        except Exception:
            self._answered(subject)
            raise
        self._answered(subject)

    def watching_topic(self, verb: str, topic: str) -> AbstractContextManager[None]:
        """`watching` for work that can fail for one topic while its stream serves others."""
        return self.watching(f"{verb} {topic.replace('.', ' ')}")

    def _answered(self, subject: str) -> None:
        if self._since:
            self._since.pop(_target_of(subject), None)


def _target_of(subject: str) -> str:
    match = _TARGET.match(subject)
    assert match is not None
    return match[0]
