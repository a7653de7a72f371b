"""What identity adds to a node: its log, and the people for the API's guard."""

from typing import Final

from crewlet.features.people.identity.directory import STREAM, Directory
from crewlet.features.people.identity.disabled_watch import DisabledWatch
from crewlet.framework.domains.parts import DomainParts
from crewlet.framework.domains.register import StateLog, log_spec
from crewlet.framework.feature import Host, Parts, with_log


def _parts() -> DomainParts:
    from crewlet.features.people.identity.verbs import PARTS  # only with `iam: true`

    return PARTS


LOG: Final = StateLog(
    spec=log_spec("iam", STREAM),
    parts=_parts,
    word="iam",
    path="/iam",
    areas=lambda company: ("people",) if company.iam else (),
    example="iam: true",
)


@with_log(LOG)
async def setup(host: Host) -> Parts:
    directory = Directory(host.state_logs, host.company, host)
    watch = DisabledWatch(host, directory)
    host.closers.push_async_callback(watch.stop)
    return Parts(people=directory, provides=(directory,), follow=(watch.follow,))
