"""Pages a listing that shows all open entries, but only the latest of those that have ended."""

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Annotated

from msgspec import Meta, Struct


class Paged(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Of those that have ended, the `limit` latest are listed, after the `skip` latest."""

    limit: Annotated[int, Meta(ge=1, le=10_000)] = 1000
    skip: Annotated[int, Meta(ge=0)] = 0

    def of[T](self, things: Sequence[T], ended_at: Callable[[T], datetime | None]) -> list[T]:
        """Keep their order. The first page also has all that have not ended."""
        times = [ended_at(one) for one in things]
        ended = sorted(((at, n) for n, at in enumerate(times) if at is not None), reverse=True)
        shown = {n for _, n in ended[self.skip : self.skip + self.limit]}
        shown.update(n for n, at in enumerate(times) if at is None and not self.skip)
        return [things[n] for n in sorted(shown)]
