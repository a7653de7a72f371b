"""Rejects an approval if a person has objected since the approver was shown the request.

Ada sees a request, Bob comments "Wait", and Ada then approves it. Her approval merges nothing. She
is shown Bob's comment, and the id of a new request that quotes it.
"""

from typing import Final

from actors.admin import Refused
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.lineage.reader import read_for_review
from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.acts import digest_of_acts
from crewlet.features.landing.checks.machine.landing import ENDED_STATES, Landing
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.checks.recording.messages import person_named
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.framework.feature import Host

MAX_QUOTED_TO: Final = 200
"""How many refused approvals a seat remembers the quotes of. An older one is refused once more."""


async def current_request(
    host: Host, handle: str, run_id: str, *, is_yes: bool, by: str, shown: str
) -> str:
    """Return the id of the request to merge that an answer to the request `run_id` should go to.

    That is usually `run_id` itself. But a new objection replaces a request with one that quotes the
    objection. Refusing the old request then refuses the new one. Approving it raises Refused.
    """
    landings = await LandingStore(host.store).open(handle)
    landing = next(
        (one for one in landings if run_id in (one.request, *one.outdated_requests)), None
    )
    if landing is None or landing.state in ENDED_STATES:
        return run_id
    if not is_yes:
        return landing.request if landing.state == "waiting" else run_id

    controllers = host.find(LandingControllers)
    if controllers is None or (controller := controllers.latest(handle)) is None:
        raise Refused("not_so", f"{handle} is just starting; try again", exit=1)
    await show_objections_or_refuse(controller, landing, run_id=run_id, by=by, shown=shown)
    return run_id


async def show_objections_or_refuse(
    controller: LandingController, landing: Landing, *, run_id: str, by: str, shown: str
) -> Landing:
    """Check that the approver `by` was shown each objection, and return the updated landing.

    Otherwise raise Refused. That happens in four cases:

    - The approval answers the request `run_id`, and a newer request has replaced that.
    - It answers no request, and this approver was not shown another person's objection. That a
      request has quoted it proves nothing, because they may not have read that request. The error
      quotes it, so the same approval succeeds the second time.
    - An objection is too long to quote, and `shown` is not the digest from `crewlet review`, which
      shows all objections whole.
    - The node no longer has the whole text of another person's objection.
    """
    giver = person_named(controller.host.company(), by)
    # `apply` gives an input to the branch's state machine, and returns the new state.
    async with controller.locked(landing) as apply:
        landing = await apply(None)  # no input: this reads the stored state
        consent, objections = await read_for_review(ReadCache(controller.host, exact=True), landing)
        approvers = controller.host.company().approvers_of(landing.seat)
        if why := sentences.why_unapprovable(objections, giver, approvers):
            raise Refused("not_so", why)
        has_read_all = shown == digest_of_acts(objections)
        needed = {one.id for one in consent.objections if not (has_read_all or one.by == giver)}
        unseen = needed - controller.quoted_to.pop((landing.id, giver), set())
        if landing.approval is not None and landing.approval.by == by:
            unseen.difference_update(landing.approval.shown_act_ids or ())
        now = controller.host.clock.now()
        landing = await apply(inputs.RequestRefreshed(consent, shown_at=now))
        unquoted = needed - {one.id for one in landing.quoted_objections or () if not one.is_cut}
        if run_id in landing.outdated_requests or (unseen and not run_id) or unquoted:
            controller.quoted_to[landing.id, giver] = needed - unquoted
            if len(controller.quoted_to) > MAX_QUOTED_TO:
                del controller.quoted_to[next(iter(controller.quoted_to))]
            is_replaced = run_id in landing.outdated_requests
            raise Refused("outdated", sentences.not_shown(landing, run_id if is_replaced else ""))
        read = tuple(one.id for one in consent.objections)
        return await apply(inputs.RequestRefreshed(consent, shown_at=now, read=read))
