"""What the pages add to a node: their log, and the check for reviews that are due."""

from functools import partial
from typing import Final

from crewlet.features.knowledge.pages.hooks import PageHooks
from crewlet.features.knowledge.pages.reviews import CHECK_S, mark_reviews
from crewlet.features.work.wakes.singleton import WakeSingleton
from crewlet.framework.domains.parts import DomainParts
from crewlet.framework.domains.register import StateLog, log_spec
from crewlet.framework.feature import Host, Parts, Singleton, with_log


def _parts() -> DomainParts:
    from crewlet.features.knowledge.pages.verbs import PARTS  # only with a `space`

    return PARTS


LOG: Final = StateLog(
    spec=log_spec("pages", "CREWLET_PAGES_LOG"),
    parts=_parts,
    word="page",
    path="/pages",
    areas=lambda company: company.spaces,
    example="space: eng",
    tools_key="page_tools",
    tool_settings=lambda company: company.page_tools,
)


@with_log(LOG)
async def setup(host: Host) -> Parts:
    mark = partial(mark_reviews, host.state_logs, host.company)
    host.use(WakeSingleton).tasks.append(Singleton("page-reviews", mark, every_s=CHECK_S))
    return Parts(provides=(PageHooks(host),))
