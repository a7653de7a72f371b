"""Tells a provider outage from one message that the provider rejects (docs/internals/adr/0019).

Within one turn both look the same, for example a 5xx response. The difference is whether other
turns with the same provider succeeded in the meantime.
"""

from typing import Final, Literal

from msgspec import Struct

FAILURES_TO_BLAME: Final = 3
"""A message is blamed after this many failures that each followed another turn's success. A flaky
provider rarely causes that, and blaming it wrongly costs one delivery."""

FAILURES_BEFORE_OTHERS: Final = 10
"""After this many failures in a row of a message that is not blamed, the seat tries its other
messages first. The tenth failure comes about 30 minutes after the first."""

MAX_SUSPECTS: Final = 100
"""The number of suspect messages remembered for each seat."""

type Blame = Literal["provider", "message", "unclear"]
"""`unclear`: try the seat's other messages to find out."""


class Suspect(Struct, frozen=True):
    """A message whose turns keep failing at the provider.

    - `failures` counts its failures in a row.
    - `proven` counts those before which another turn had succeeded with the same provider, so that
      the provider was up.
    - `at` is the time of the last failure, in monotonic seconds.
    - `fresh` is true if the last failure is one of the `proven` ones.
    """

    failures: int
    proven: int
    at: float
    fresh: bool = False


def failed_again(suspect: Suspect | None, *, at: float, worked_at: float | None) -> Suspect:
    """Count a failure at `at`. `worked_at` is the time of the provider's last success."""
    if suspect is None:
        return Suspect(1, 0, at)
    fresh = worked_at is not None and worked_at > suspect.at
    return Suspect(suspect.failures + 1, suspect.proven + fresh, at, fresh)


def blame(suspect: Suspect) -> Blame:
    """The cause of the last failure. A message blamed earlier is not blamed for a later outage."""
    if suspect.fresh and suspect.proven >= FAILURES_TO_BLAME:
        return "message"
    return "unclear" if suspect.failures % FAILURES_BEFORE_OTHERS == 0 else "provider"


class PoisonDetector:
    """Tracks suspect messages for the seats of one node.

    `provider` is a name that several seats' handlers may share. If it is empty, only the seat's own
    turns count.
    """

    def __init__(self) -> None:
        self._suspects: dict[str, dict[str, Suspect]] = {}
        self._worked: dict[str, float] = {}  # the time of each provider's last success

    def failed(self, handle: str, provider: str, message: str, at: float) -> Blame:
        """Count a failure of a message and return its likely cause."""
        suspects = self._suspects.setdefault(handle, {})
        worked_at = self._worked.get(provider or f"seat:{handle}")
        suspect = failed_again(suspects.pop(message, None), at=at, worked_at=worked_at)
        suspects[message] = suspect  # keeps the dict ordered by last failure
        if len(suspects) > MAX_SUSPECTS:
            del suspects[next(iter(suspects))]
        return blame(suspect)

    def worked(self, handle: str, provider: str, messages: tuple[str, ...], at: float) -> None:
        """Note a success of the provider and clear these messages of suspicion."""
        self._worked[provider or f"seat:{handle}"] = at
        suspects = self._suspects.get(handle)
        if suspects:
            for message in messages:
                suspects.pop(message, None)

    def forget(self, handle: str) -> None:
        """Forget the suspects of a seat."""
        self._suspects.pop(handle, None)

    def clear(self) -> None:
        """Forget everything, because the handlers may have changed."""
        self._suspects.clear()
        self._worked.clear()
