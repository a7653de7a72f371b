"""What retention adds to a node: a keeper for each copy, the trim and their verbs."""

from __future__ import annotations

from crewlet.features.maintenance.retention.keepers import NodeRetention
from crewlet.features.maintenance.retention.verbs import VERBS, RetentionVerbs
from crewlet.framework.feature import Host, Parts, Singleton


async def setup(host: Host) -> Parts:
    retention = NodeRetention(host.state_logs, host.broker, host.settings.retention)
    return Parts(
        verbs=VERBS.bound(RetentionVerbs(retention, host.node_id, host.fleet.alive)),
        singletons=(Singleton("trim", retention.trim, reads_logs=True),),
        provides=(retention,),
    )
