"""Decides which schedule of a new company file continues which stored one. No I/O.

A schedule keeps its id, and so its missed times and its dispatches, through each edit that leaves
its times alone. The file has no key for that, so the match is by what the edit has left.
"""

import hashlib
from collections import defaultdict
from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import Final

from msgspec import Struct, structs

from crewlet.company.cron import normal
from crewlet.company.schedule_entry import Schedule


class Traits(Struct, frozen=True, kw_only=True):
    """What is stored of a schedule to know it again. `text` and `whole` are digests."""

    times: str
    scope: str
    name: str
    text: str
    whole: str


_MATCHES: Final[Sequence[Callable[[Traits], Hashable]]] = (
    lambda one: one.whole,
    lambda one: (one.scope, one.name),
    lambda one: (one.name, one.text),
    lambda one: (one.scope, one.text),
    lambda one: one.name,
    lambda one: one.text,
)
"""What must be equal beside the times, the surest first."""


def traits_of(entry: Schedule) -> Traits:
    return Traits(
        times=f"{normal(entry.cron)} {entry.zone}",
        scope=f"{entry.scope_type} {entry.scope}",
        name=entry.name,
        text=_digest(entry.text),
        whole=entry.digest,
    )


def identified(entries: Sequence[Schedule], known: Mapping[str, Traits | None]) -> list[Schedule]:
    """Return the entries, each with the id in `known` that it continues, or with an unused one.

    An id without traits is continued only by the schedule whose digest it is.
    """
    traits = [traits_of(entry) for entry in entries]
    ids = {n: one.whole for n, one in enumerate(traits) if known.get(one.whole, one) is None}
    free = {id: one for id, one in known.items() if one is not None}
    for match in _MATCHES:
        candidates = defaultdict(list)
        for id, one in free.items():
            candidates[one.times, match(one)].append(id)
        for n, one in enumerate(traits):
            if n not in ids and (found := candidates.get((one.times, match(one)))):
                ids[n] = found.pop(0)
                del free[ids[n]]
    for n, entry in enumerate(entries):
        if n not in ids:
            ids[n] = entry.digest
            while ids[n] in known:  # an edited schedule once had this content
                ids[n] = _digest(ids[n])
    return [structs.replace(entry, stored_id=ids[n]) for n, entry in enumerate(entries)]


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:24]
