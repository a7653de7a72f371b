"""Adds search by meaning to a node: its log, the job that fills it, and `search.status`."""

from typing import Final

from actors.admin import Caller
from crewlet.broker.logs import HasStateLogs
from crewlet.features.knowledge.vectors.service import DUTY, Coverage, VectorSearch
from crewlet.framework.domains.register import log_spec
from crewlet.framework.feature import Host, Parts, Singleton
from crewlet.framework.operation import Nothing, Rows, Verbs
from crewlet.storage.statelog.derived import DerivedLog

SPEC: Final = log_spec("vectors", "CREWLET_TRACKER_VECTORS", "each value derives from another log")

VERBS: Final = Verbs[VectorSearch | None]()


async def setup(host: Host) -> Parts:
    if not isinstance(host.broker, HasStateLogs):
        return Parts(verbs=VERBS.bound(None), provides=(SPEC,))
    vectors = VectorSearch(host, DerivedLog(SPEC, host.broker.logs, host.clock))
    host.closers.push_async_callback(vectors.stop)
    duty = Singleton(DUTY, vectors.run, reads_logs=True, when=lambda company: company.embeddings)
    return Parts(
        verbs=VERBS.bound(vectors), singletons=(duty,), follow=(vectors.follow,), provides=(SPEC,)
    )


@VERBS.add(
    "search.status",
    Nothing,
    route="GET /retention/vectors",
    about="How many pages and items lack vectors on this node",
    row=Coverage,
)
async def status(vectors: VectorSearch | None, args: Nothing, caller: Caller) -> Rows:
    for row in [] if vectors is None else await vectors.coverage():
        yield row
