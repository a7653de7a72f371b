"""What retention adds to a node: a keeper for each copy, the trim and their verbs."""

from crewlet.features.maintenance.retention.keepers import NodeRetention
from crewlet.features.maintenance.retention.verbs import VERBS, RetentionVerbs
from crewlet.framework.feature import Host, Parts, Singleton
from crewlet.storage.statelog.retention.trimmer import FIRST_PASS_S
from crewlet.storage.statelog.trim import TRIM_S


async def setup(host: Host) -> Parts:
    retention = NodeRetention(host.state_logs, host.broker, host.settings.retention)
    trim = Singleton("trim", retention.trim, reads_logs=True, every_s=TRIM_S, first_s=FIRST_PASS_S)
    return Parts(
        verbs=VERBS.bound(RetentionVerbs(retention, host.node_id, host.fleet.alive)),
        singletons=(trim,),
        provides=(retention,),
    )
