"""What the backup adds to a node: the verbs behind `crewlet backup` and `POST /backup`."""

from crewlet.features.maintenance.backup.verbs import VERBS, Backups
from crewlet.features.maintenance.retention.keepers import NodeRetention
from crewlet.framework.feature import Host, Parts


async def setup(host: Host) -> Parts:
    backups = Backups(host, host.use(NodeRetention))
    host.closers.push_async_callback(backups.stop)
    return Parts(verbs=VERBS.bound(backups))
