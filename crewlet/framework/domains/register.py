"""`StateLog` declares a feature's replicated data, such as the tracker.

`Domains` knows which of them the company file turns on. Only those are imported and run.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from actors.admin import Refused
from crewlet import topics
from crewlet.broker.settings import StreamSettings
from crewlet.company import Company
from crewlet.storage.statelog.register import DomainSpec, NoBarrier

if TYPE_CHECKING:  # `crewlet check` needs neither
    from crewlet.framework.domains.parts import DomainParts
    from crewlet.storage.statelog.service import StateLogService


def log_spec(name: str, stream: str, no_barrier: str = "") -> DomainSpec:
    """Describe a domain's log. For a log without barriers, `no_barrier` gives the reason."""
    if no_barrier:
        return DomainSpec(name=name, stream=stream, no_barrier=NoBarrier(no_barrier))
    return DomainSpec(name=name, stream=stream, barrier=topics.state_barrier)


@dataclass(frozen=True, kw_only=True)
class StateLog:
    """Declares a feature's domain: data that is replicated to the nodes through a log.

    - `spec` names the domain and its stream.
    - `parts` imports and returns its verbs and tools.
    - `word` begins the names of its verbs, as `work` does in `work.ls`.
    - `path` is the URL path below which its routes lie.
    - `areas` returns what a company has of it, such as the tracker's projects. If that is empty,
      the domain is off: the node neither imports its `parts` nor runs its log.
    - `example` is a line of the company file that turns it on.
    - `tools_key` is the key of the company file that sets what seats may do with its tools.
    - `tool_settings` returns the values of that key that are not the default.
    """

    spec: DomainSpec
    parts: Callable[[], DomainParts]
    word: str
    path: str
    areas: Callable[[Company], Collection[str]]
    example: str = ""
    tools_key: str = ""
    tool_settings: Callable[[Company], Mapping[str, str]] = lambda company: {}

    @property
    def name(self) -> str:
        return self.spec.name


@dataclass(frozen=True)
class Domains:
    """The domains of one node. A revision can turn each of them on or off."""

    logs: Sequence[StateLog]
    service: StateLogService
    company: Callable[[], Company]
    provided: Sequence[object] = ()

    def used_by(self, company: Company) -> list[StateLog]:
        return [one for one in self.logs if one.areas(company)]

    def withholds_reads(self, company: Company) -> bool:
        """Whether any seat is denied even the reads of a domain.

        A turn's process may then not read as an operator, which would bypass that setting.
        """
        return any("none" in one.tool_settings(company).values() for one in self.used_by(company))

    def of_verb(self, name: str) -> StateLog | None:
        """Return the domain to which a verb such as `work.ls` would belong."""
        word = name.partition(".")[0]
        return next((one for one in self.logs if one.word == word), None)

    def parts_in_use(self, domain: StateLog) -> DomainParts:
        """Return the domain's verbs and tools. Raises Refused if the company does not use it."""
        if not domain.areas(self.company()):
            raise Refused(
                "domain_off",
                f"this company does not use the domain {domain.name}; write `{domain.example}` in "
                "the company file and run `crewlet apply`",
            )
        return domain.parts()


def storage_fault(
    company: Company, stream: StreamSettings, logs: Callable[[], Sequence[StateLog]]
) -> str:
    """Why a broker with these settings cannot keep the company's logs; empty if it can.

    `logs` is called only for a broker that cannot, because calling it imports the whole node."""
    if stream.type == "memory":
        setting = "stream.type: memory"
        fix = "use `embedded` or `nats`"
    elif stream.type == "embedded" and stream.leaf is None and not stream.folder:
        setting = 'stream.store_dir: ""'
        fix = "name a folder, or remove that key"
    else:
        return ""
    names = " and ".join(one.name for one in logs() if one.areas(company))
    return names and f"`{setting}` would lose the log of {names} when the node stops; {fix}"
