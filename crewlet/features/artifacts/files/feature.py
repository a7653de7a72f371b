"""Adds artifacts (published files) to a node: their log, their blobs, and a collector.

The collector deletes the blobs that no version uses any more.
"""

from collections.abc import Sequence
from typing import Any, Final

from actors.fleet.lease import SeatLease
from crewlet.broker.blobs import HasBlobs
from crewlet.features.artifacts.files.hosting import Hosting
from crewlet.framework.domains.parts import DomainParts, LogAccess
from crewlet.framework.domains.register import StateLog, log_spec
from crewlet.framework.feature import Host, Parts, Singleton, with_log

FIRST_ROUND_S: Final = 60.0
ROUND_S: Final = 3600.0


def _parts() -> DomainParts:
    from crewlet.features.artifacts.files.verbs import PARTS  # only with `artifacts: true`

    return PARTS


LOG: Final = StateLog(
    spec=log_spec("artifacts", "CREWLET_ARTIFACTS_LOG"),
    parts=_parts,
    word="artifact",
    path="/artifacts",
    areas=lambda company: ["all"] if company.artifacts else [],
    example="artifacts: true",
    tools_key="artifact_tools",
    tool_settings=lambda company: company.artifact_tools,
)


class _Attachments:
    """The tracker's `Attachments`, imported on first use."""

    async def shown(self, access: LogAccess, ids: Sequence[str], offset: int = 0) -> dict[str, Any]:
        from crewlet.features.artifacts.files import attachments

        return await attachments.shown(access, ids, offset)

    async def purge(self, access: LogAccess, item: Any) -> None:
        from crewlet.features.artifacts.files import attachments

        await attachments.purge(access, item)


@with_log(LOG)
async def setup(host: Host) -> Parts:
    blobs = host.broker.blobs if isinstance(host.broker, HasBlobs) else None

    async def collect(lease: SeatLease) -> None:
        from crewlet.features.artifacts.files import collector

        if blobs is not None:
            await collector.collect(host.state_logs, blobs)

    hourly = Singleton(
        "artifacts",
        collect,
        reads_logs=True,
        when=LOG.areas,
        every_s=ROUND_S,
        first_s=FIRST_ROUND_S,
    )
    hosting = Hosting(blobs, host.settings.artifacts.max_bytes)
    return Parts(singletons=(hourly,), provides=(hosting, _Attachments()))
