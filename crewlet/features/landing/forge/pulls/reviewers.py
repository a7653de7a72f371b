"""Asks for a review on GitHub or Gitea when work waits for a person, once for each commit."""

from collections.abc import Collection, Sequence
from itertools import filterfalse

from msgspec import Struct

from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.pull import ReviewRequest
from crewlet.features.landing.checks.machine.pull_inputs import PullSnapshot, ReviewRequested
from crewlet.features.landing.checks.machine.snapshot_rules import head_of, pull_of
from crewlet.features.landing.forge.description import LinkedItem
from crewlet.features.landing.forge.people import People
from crewlet.features.landing.forge.pulls.visit import Visit
from crewlet.features.landing.forge.vendors.client import unless_refused


class WantedReviewers(Struct, frozen=True):
    """Whom to ask for a review: the first of `logins` whom the forge accepts, or `each` of them."""

    logins: tuple[str, ...]
    each: bool = False


def is_persons_turn(landing: Landing, snapshot: PullSnapshot) -> bool:
    """Whether the pull request waits only for a person: it is current, green and no draft."""
    waits = (
        landing.state == "submitted" and landing.hold is not None and landing.hold.code == "review"
    )
    is_green = head_of(landing).green_since is not None or bool(
        landing.approval and landing.approval.ci_waiver
    )
    is_current = (
        snapshot.pull_request.head == landing.head and snapshot.pull_request.base == landing.base
    )
    return (
        (waits or landing.state == "waiting")
        and is_green
        and is_current
        and not snapshot.pull_request.is_draft
    )


def wanted_for(
    landing: Landing,
    snapshot: PullSnapshot,
    candidates: Sequence[str],
    read: Collection[int | None],
    objectors: Sequence[str] = (),
) -> WantedReviewers | None:
    """Return whom to ask for a review, or None if no review would help.

    - `candidates` are the logins to ask if no one objects, the best first.
    - `read` has the ids of the reviews that the agent has read.
    - `objectors` has the login of each person in `Objections.reviewers`, or '' if they have none.
    """
    reviews = [one for one in snapshot.reviews if not one.is_by_agent]
    if objections := [one for one in reviews if not one.approves]:
        # Ask again only those whose request for changes has had a new commit, or was read.
        answered = [one.by for one in objections if one.commit != landing.head or one.id in read]
        return WantedReviewers(tuple(answered), each=True) if answered else None
    pull = pull_of(landing)
    # Do not ask anyone who has approved, even an earlier commit. The branch's protection may still
    # count that approval, and on Gitea a new request would void it.
    approvers = [one.by for one in reviews if pull.may_count(one)]
    unfit = {login.casefold() for login in ("", snapshot.pull_request.author, *approvers)}
    has_unfit_objector = any(one.casefold() in unfit for one in objectors)
    # With `needs_approver`, no review is enough. It takes an approver's command or comment.
    needs_approver = landing.needs_approver or has_unfit_objector or pull.objections.needs_approver
    lacks_approval = landing.state == "waiting" and not (head_of(landing).waiver or needs_approver)
    if not (lacks_approval or pull.lacks_approval or (pull.merge == "off" and not reviews)):
        return None
    if objectors and not (needs_approver or landing.approved_by):
        return WantedReviewers(tuple(objectors), each=True)
    return WantedReviewers(
        tuple(one for one in dict.fromkeys(candidates) if one.casefold() not in unfit)
    )


async def request_review(
    visit: Visit, snapshot: PullSnapshot, linked_items: Sequence[LinkedItem]
) -> None:
    """Ask for the reviews that are wanted, unless the same request was already made.

    `linked_items` must be read before `snapshot`. Then each review that they list has either been
    read by the agent, or shows in `snapshot` as a hold.
    """
    landing = visit.landing
    if not is_persons_turn(landing, snapshot):
        return
    read = {copy.review for one in linked_items for copy in one.link.copies}
    people = People(visit.host.company(), visit.forge, visit.host.disabled)
    logins = map(people.login_of, visit.pull.objections.reviewers)
    objectors = ["" if people.is_disabled(one) else one for one in logins]
    wanted = wanted_for(landing, snapshot, _candidates(visit, linked_items), read, objectors)
    previous = visit.pull.review_request
    if wanted is None:
        if previous is not None:
            await visit.apply(ReviewRequested(None))
        return
    wanted = WantedReviewers(tuple(filterfalse(people.is_disabled, wanted.logins)), wanted.each)
    # `after` is the id of these people's latest review. It rises when one of them reviews again,
    # and the same commit may then get a new request.
    after = max((one.id for one in snapshot.reviews if one.by in wanted.logins), default=0)
    current = (landing.head, after, wanted.logins)
    if previous and (previous.commit, previous.after, previous.tried) == current:
        return
    is_unanswered = (
        previous is not None and previous.commit == landing.head and after <= previous.after
    )
    if previous and is_unanswered and wanted.each and set(wanted.logins) < set(previous.asked):
        # All of them were asked already. On Gitea, asking again would void a review just given.
        asked = wanted.logins
    else:
        asked = await _ask(visit, wanted, after)
    await visit.apply(ReviewRequested(ReviewRequest(landing.head, after, wanted.logins, asked)))


def _candidates(visit: Visit, linked_items: Sequence[LinkedItem]) -> list[str]:
    """Return the logins of those who handed the issues to the agent, and then the approvers'."""
    company = visit.host.company()
    approvers = filter(None, map(company.seat, company.approvers_of(visit.landing.seat)))
    logins = (seat.account(f"{visit.forge.address.vendor}_login") for seat in approvers)
    return [*(one.link.handed_by for one in linked_items), *logins]


async def _ask(visit: Visit, wanted: WantedReviewers, after: int) -> tuple[str, ...]:
    """Request reviews, and return who was asked. Without `wanted.each`, one is enough."""
    asked = []
    for login in wanted.logins:
        if await unless_refused(visit.forge.request_review(visit.pull.number, login, after)):
            asked.append(login)
            if not wanted.each:
                break
    return tuple(asked)
