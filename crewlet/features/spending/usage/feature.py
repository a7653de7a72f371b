"""What usage adds to a node: its log, the task that publishes to it, and its verb."""

from typing import Final

from actors.admin import Caller, Refused
from crewlet.broker.logs import HasStateLogs
from crewlet.features.monitoring.alarms.feature import NodeAlarms
from crewlet.features.spending.usage.answers import UsageArgs, UsageReport
from crewlet.features.spending.usage.service import Usage
from crewlet.framework.domains.register import log_spec
from crewlet.framework.domains.verbs import refused
from crewlet.framework.feature import Host, Parts
from crewlet.framework.operation import Rows, Verbs
from crewlet.storage.statelog.derived import DerivedLog
from crewlet.storage.statelog.refusals import BadParams, LogRefusal

SPEC: Final = log_spec(
    "usage", "CREWLET_USAGE_LOG", "no node can vouch that another node's day is complete"
)

VERBS: Final = Verbs[Usage | None]()


async def setup(host: Host) -> Parts:
    usage = None
    if isinstance(host.broker, HasStateLogs):
        failure = host.use(NodeAlarms).lasting(
            "usage_unpublished",
            "usage is not published",
            "correct the cause; the node then publishes what its event store still has",
        )
        usage = Usage(host, DerivedLog(SPEC, host.broker.logs, host.clock), failure)
        host.closers.push_async_callback(usage.stop)
        host.chores.start(usage.chore, host.closers)
    return Parts(verbs=VERBS.bound(usage), provides=(SPEC,))


@VERBS.add(
    "history.usage",
    UsageArgs,
    route="GET /usage",
    about="Turns, tokens and cost by day, also of nodes that have left",
    row=UsageReport,
)
async def report(usage: Usage | None, args: UsageArgs, caller: Caller) -> Rows:
    instead = "`crewlet spend` reads the event stores of the live nodes"
    if usage is None:
        raise Refused("domain_off", f"this node's broker has no state logs; {instead}")
    try:
        yield await usage.report(args)
    except (BadParams, LogRefusal) as error:
        raise refused(error) from None
