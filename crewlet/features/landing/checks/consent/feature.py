"""Adds `automerge` and the record of people's objections to a node.

It registers the commands, the hooks that note who writes in a conversation, and the sweep of old
records.

In the node's list of features, this one must come before `approvals`. That feature removes a
person's answers from a turn's messages, and the hooks here must see them first.
"""

from functools import partial
from typing import Final

from actors.fleet.lease import SeatLease
from crewlet.company import Company
from crewlet.features.landing.checks.consent.erasure import ErasureRecorder
from crewlet.features.landing.checks.consent.service import ConsentService
from crewlet.features.landing.checks.consent.verbs import VERBS
from crewlet.features.landing.checks.recording import mentions
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.framework.feature import Host, Parts, Singleton
from crewlet.turns.hooks import TurnHooks

SWEEP_EVERY_S: Final = 6 * 3600.0
FIRST_SWEEP_S: Final = 600.0


def has_merges(company: Company, handle: str = "") -> bool:
    """Whether any seat of the company merges its work.

    `handle` is ignored, so the hooks run for all seats: a seat that never merges can still file an
    item for one that does.
    """
    return company.has_merges


async def setup(host: Host) -> Parts:
    recorder = Recorder(host)
    host.closers.push_async_callback(recorder.stop)
    host.queue.add_preparer(partial(mentions.before_publish, host))
    consents = ConsentService(host, recorder)
    hooks = TurnHooks(answers=(recorder.record_messages,), wrap=(recorder.wrap,))
    sweeper = Singleton(
        "lineage",
        partial(_sweep, host),
        when=has_merges,
        every_s=SWEEP_EVERY_S,
        first_s=FIRST_SWEEP_S,
    )
    return Parts(
        verbs=VERBS.bound(host),
        hooks=hooks.only_for(has_merges),
        before_delay=(recorder.before_delay,),
        singletons=(sweeper,),
        erasers=(ErasureRecorder(host, recorder),),
        provides=(consents, recorder),
    )


async def _sweep(host: Host, lease: SeatLease) -> None:
    # Imported here, so that loading this module does not load the tracker.
    from crewlet.features.landing.checks.lineage.sweep import sweep

    await sweep(host)
