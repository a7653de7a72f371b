"""Works out what a person must do so that waiting work is merged. No I/O.

That may be a comment, a command, an approving review, or the dismissal of a review. It depends on
what the forge (GitHub or Gitea) demands, and on who has objected. The reply to a comment (hint.py)
and the status comment (forge/status_text.py) both use this result, so they never disagree.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec import Struct

from crewlet.common.wording import argument
from crewlet.features.approvals.grammar import APPROVE
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.pull import Objections


class Audience(Struct, frozen=True):
    """Who reads the advice, and where.

    - `approvers` are those whose comment there can approve the work.
    - `logins` maps people's handles to their names on the forge.
    - `has_other_requests`: the item has another request or waiting branch, so an approving comment
      must say which request it means.
    """

    approvers: Sequence[str]
    logins: Mapping[str, str] = {}
    has_other_requests: bool = False

    def name_of(self, person: str) -> str:
        return self.logins.get(person) or person.rpartition(":")[2]

    def listed(self, people: Iterable[str], word: str = "and") -> str:
        return f" {word} ".join(f"`{self.name_of(one)}`" for one in people)


class RequiredSteps(Struct, frozen=True, kw_only=True):
    """The steps that people must still take before the work is merged."""

    needs_dismissal: bool = False
    """A person who is now disabled has requested changes, so their review must be dismissed."""
    reviewers: tuple[str, ...] = ()
    """These people have requested changes, so each must approve."""
    needs_review: bool = False
    """The branch protection demands an approving review by a person who may push."""
    needs_approver: bool = False
    """A review is not enough, so an approver must write `comment` or run `command`."""
    comment: str = ""
    command: str = ""


def steps_to_merge(
    landing: Landing,
    objections: Objections,
    audience: Audience,
    *,
    has_approval: bool,
    reviewers: Collection[str] = (),
) -> RequiredSteps:
    """Return what people must do so that the work is merged.

    `reviewers` are the people who might approve, such as the reader. If others have requested
    changes, those take their place.
    """
    vetoes = landing.pull.change_requests if landing.pull else ()  # people's requests for changes
    if vetoes:
        reviewers = [one.by for one in vetoes if one.may_approve_merge and not one.is_disabled]
    review_approves_merge = objections.allow(reviewers) and bool(reviewers or not vetoes)
    is_asking = landing.state == "waiting"
    id = landing.request if is_asking else next(iter(landing.keys), "KEY")
    comment = APPROVE
    if audience.has_other_requests:
        comment = f"{APPROVE} {landing.request}" if is_asking else ""
    return RequiredSteps(
        needs_dismissal=any(one.is_disabled for one in vetoes),
        reviewers=tuple(one.by for one in vetoes if not one.is_disabled),
        needs_review=landing.pull is not None and bool(landing.pull.needs_review) and not vetoes,
        needs_approver=not (has_approval or review_approves_merge),
        comment=comment if audience.approvers else "",
        command=f"crewlet approve {argument(id)}",
    )


def describe_objectors(objections: Objections, audience: Audience) -> str:
    """Begin a sentence that names the people whose comments keep a review from merging."""
    others = [one for one in objections.by if one not in objections.approving]
    waiting = f"{audience.listed(others) or 'A person'} may have asked to wait"
    if not objections.approving:
        return waiting
    approved = f"{audience.listed(objections.approving)} approved with a comment"
    return f"{waiting}, and {approved}" if others else approved
