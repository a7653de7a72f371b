"""Refuses a yes to merge if someone has objected since the approver was shown the request.

Ada sees a request, Bob comments "Wait", and Ada then approves it. Her yes merges nothing. She is
shown Bob's comment, and the id of a new request that quotes it.
"""

from actors.admin import Refused
from crewlet.features.landing.checks.keeper import Keeper, Keepers
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.acts import listing_of
from crewlet.features.landing.checks.machine.row import ENDED, Landing
from crewlet.features.landing.checks.marks.messages import person_named
from crewlet.features.landing.checks.store import LandingStore
from crewlet.framework.feature import Host


async def current_request(
    host: Host, handle: str, run_id: str, *, is_yes: bool, by: str, shown: str
) -> str:
    """Return the id of the request to merge that an answer to the request `run_id` should go to.

    That is usually `run_id` itself. But a new objection replaces a request with one that quotes the
    objection. A no to the old request then goes to the new one, and a yes to it raises Refused.
    """
    rows = await LandingStore(host.store).open(handle)  # the stored state of each open branch
    row = next((one for one in rows if run_id in (one.request, *one.outdated)), None)
    if row is None or row.state in ENDED:
        return run_id
    if not is_yes:
        return row.request if row.state == "waiting" else run_id
    keepers = host.find(Keepers)  # a seat's `Keeper` changes the stored state of its branches
    if keepers is None or (keeper := keepers.latest(handle)) is None:
        raise Refused("not_so", f"{handle} is just starting; try again", exit=1)
    await expect_shown(keeper, row, run_id=run_id, by=by, shown=shown)
    return run_id


async def expect_shown(
    keeper: Keeper, row: Landing, *, run_id: str, by: str, shown: str
) -> Landing:
    """Raise Refused if a yes would pass over an objection that the approver was not shown.

    The error quotes the objections. Otherwise, return `row`, the branch's stored state, as it is
    now. There are two cases:

    - A yes to the request `run_id` is refused if that request has been replaced.
    - A yes without a request is refused if someone other than its giver `by` has an objection that
      was never shown. The error counts as showing it, so the same yes succeeds the second time.

    Neither counts if an objection cannot be quoted whole, unless `shown` is the `listing` of a
    review that has all of them.
    """
    giver = person_named(keeper.host.company(), by)
    # `alone` locks the branch. `apply` gives an input to its state machine, and returns its state.
    async with keeper.alone(row) as apply:
        row = await apply(None)  # no input: this reads the stored state
        consent = await read_consent(keeper.host, row, exact=True)
        has_read_all = shown == listing_of(consent.words)
        needed = {one.id for one in consent.words if not (has_read_all or one.by == giver)}
        unseen = needed - row.shown.keys()
        now = keeper.host.clock.now()
        row = await apply(inputs.Consented(consent, shown_at=now))
        unquoted = needed - {one.id for one in row.words or () if not one.is_cut}
        if run_id in row.outdated or (unseen and not run_id) or unquoted:
            is_replaced = run_id in row.outdated
            raise Refused("outdated", sentences.not_shown(row, run_id if is_replaced else ""))
        read = tuple(one.id for one in consent.words)
        return await apply(inputs.Consented(consent, shown_at=now, read=read))
