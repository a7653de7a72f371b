"""Lists the state logs, each with its name and whether it allows linearizable reads."""

from collections.abc import Callable, Iterable, Mapping

from msgspec import Struct

from crewlet.errors import NodeRefused


class NoBarrier(Struct, frozen=True):
    """Declares that a barrier would prove nothing about a log."""

    reason: str


class DomainSpec(Struct, frozen=True, kw_only=True):
    """One entry. It states exactly one of `barrier` and `no_barrier`.

    `barrier` builds the subject of the log's barriers from the domain's name."""

    name: str
    stream: str
    barrier: Callable[[str], str] | None = None
    no_barrier: NoBarrier | None = None


def checked_register(specs: Iterable[DomainSpec]) -> Mapping[str, DomainSpec]:
    """Return the entries by name. Raises NodeRefused for an entry that is undecided or repeated."""
    register: dict[str, DomainSpec] = {}
    for spec in specs:
        if (spec.barrier is None) == (spec.no_barrier is None):
            states = "neither a barrier nor" if spec.barrier is None else "both a barrier and"
            raise NodeRefused(f"the domain {spec.name} states {states} NoBarrier; it needs one")
        if any(spec.name == one.name or spec.stream == one.stream for one in register.values()):
            raise NodeRefused(f"the domain {spec.name} repeats the name or the log of another")
        register[spec.name] = spec
    return register
