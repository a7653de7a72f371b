"""Copies one comment or review from GitHub or Gitea to the tracker's item.

Only people who may push, or have a role, can direct the agent this way.
checks/machine/comment_rules.py then decides what the copy means for the merge.

The item's `ForgeLink` records which comments and reviews were copied.
"""

from datetime import UTC, datetime
from typing import Final

from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.common.redaction import redacted_for_storage
from crewlet.features.approvals.grammar import APPROVE, has_words, read_comment, sets_automerge
from crewlet.features.approvals.names import own_names
from crewlet.features.landing.checks.machine.acts import Act, Effect, whole_seconds
from crewlet.features.landing.checks.machine.comment_rules import was_shown
from crewlet.features.landing.checks.people.requests import asked_merge_of
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.checks.storage.texts import Text, keep_text
from crewlet.features.landing.forge import issues
from crewlet.features.landing.forge.ages import Timing
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.landing.forge.links import ApprovalComment, Copy, ForgeLink
from crewlet.features.landing.forge.markup import within
from crewlet.features.landing.forge.ordering import max_clock_offset
from crewlet.features.landing.forge.people import People
from crewlet.features.landing.forge.posts import digests_of, post_of
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.landing.forge.vendors.client import Forge, unless_refused
from crewlet.features.landing.polling.deliveries import Delivery
from crewlet.features.landing.polling.other_posts import DISMISSAL
from crewlet.features.work.tracker.queries import start_of
from crewlet.features.work.tracker.results import Detail
from crewlet.sources import fields
from crewlet.sources.fields import Payload
from crewlet.sources.mentions import mentions
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.envelope import Author
from crewlet.turns.runs.state_machine import Run

MAX_REMEMBERED_POSTS: Final = 100
"""The most copied posts, and the most uncopied objections, that an item's link remembers."""
MAX_QUOTED_EDIT_BYTES: Final = 1000
"""The longest edit that an item's link has itself. Only `crewlet review` shows a longer one."""
TOO_EARLY: Final = (
    "The yes of `{login}` came before the request that is open now, so it does not answer it. "
    f"If it still holds, comment `{APPROVE}`."
)
NEEDS_ID: Final = (
    "That has approved nothing: this thread does not show the tool call or plan that waits. Read "
    f"it with `crewlet review` or in the dashboard. Answer there, or comment `{APPROVE} ID`."
)


class PostCopier:
    """Copies the post `one` to `item`. `login` is the node's own account on the forge.

    Methods raise PostFailed and CrewletError.
    """

    def __init__(
        self, forges: Forges, forge: Forge, people: People, one: Delivery, item: Detail, login: str
    ) -> None:
        self._host = forges.host
        self._links = forges.links
        self._forge = forge
        self._people = people
        self._event = one
        self._item = item
        self._login = login
        self._names = own_names(self._host.company(), item.assignee or "", login)
        self._approvers = self._host.company().approvers_of(item.assignee or "")
        self._by = people.author(sender_of(one))
        self._is_edit = one.payload["action"] == "edited"
        self._is_approving_review = post_of(one).get("state") == "approved"
        self._max_clock_offset = max_clock_offset(forge.api.skew)
        self._copy = Copy(0, datetime.fromtimestamp(one.at, UTC), _review_id(one), number_of(one))
        # The forge's clock may be ahead of ours, so take the earliest time that the post can have.
        self._written_at = whole_seconds(self._copy.at - self._max_clock_offset)

    async def record_without_copy(self) -> None:
        """Store a post without copying it, so that it can stop a merge but not direct the agent."""
        text = issues.whole_text_of(self._post())
        if text or self._is_approving_review:
            await self._record_uncopied(hidden=text)
            await self._reject_void_automerge(text, is_stale=False)

    async def record_edit(self, text: str) -> None:
        """Store a new wording as its editor's. The item gets its copy in another name."""
        is_short = len(text.encode(errors="replace")) <= MAX_QUOTED_EDIT_BYTES
        await self._record_uncopied(text if is_short else "", text)

    async def copy_post(
        self, op_id: str, timing: Timing, *, has_other_editor: bool = False
    ) -> None:
        """Copy a post by someone who may push or has a role.

        A `crewlet approve` in it does not count if it is an edit, was read too late (`timing`), or
        was written before the request that is open now.
        """
        text = issues.copied_text_of(self._post())
        if self._is_approving_review and not (self._is_edit or timing == "before_reopening"):
            # An approving review is no approval if it has words, or if its author may not push.
            is_no_approval = text or await self._people.has_only_a_role(sender_of(self._event))
            await self._record_uncopied(is_approval=not is_no_approval)
        if not text:
            return
        parsed = read_comment(text, self._names, self._item.key)
        is_approval = parsed.meaning == "go-ahead" and self._by.name in self._approvers
        requests = await self._open_requests() if is_approval else []
        newer_requests = [
            run for run in requests if self._written_at < whole_seconds(run.opened_at)
        ]
        # A newer request that is not about a merge, as for a tool call, must not get this approval.
        if not all(map(asked_merge_of, newer_requests)):
            await self._reply("early", TOO_EARLY.format(login=sender_of(self._event)))
            return
        if not parsed.run_id and any(map(_needs_id, requests)):
            await self._reply("no-id", NEEDS_ID)
        # A void command is copied as a guest's comment, which can approve nothing. An approval that
        # is older than the merge request counts only if the commit was already visible then.
        is_stale = timing != "timely"
        is_void = (
            self._is_edit
            or is_stale
            or (bool(newer_requests) and not await self._was_commit_visible())
        )
        needs_yes = has_other_editor and parsed.meaning != "courtesy"
        is_void |= await self._reject_void_automerge(text, is_stale=is_stale, needs_yes=needs_yes)
        await self._store_pending_copy()
        if not (is_void or self._by.guest) and (parsed.meaning == "go-ahead" or parsed.automerge):
            await self._remember_approval(is_automerge=parsed.automerge)
        by = replace(self._by, guest=self._by.guest or is_void)
        whole = issues.whole_text_of(self._post())
        await self._write(text, whole, by, op_id, await self._answers_for(text))

    async def copy_act(
        self, text: str, op_id: str, *, is_collaborator: bool, hidden: str = ""
    ) -> None:
        """Copy an act without a text of its own, such as a label, described by `text`.

        It answers no question or request. Without `is_collaborator`, it is stored but not copied to
        the item. `hidden` is then a fuller description, which the agent must not read.
        """
        if not is_collaborator:
            await self._record_uncopied(text, "" if hidden == text else hidden)
            return
        await self._store_pending_copy()
        by = replace(self._by, guest=True)
        await self._write(within(text, issues.MAX_BODY_BYTES), text, by, op_id, set())

    async def _reject_void_automerge(
        self, text: str, *, is_stale: bool, needs_yes: bool = False
    ) -> bool:
        """If the post has a `crewlet automerge` that cannot count, reply why and return True."""
        texts = (text, fields.text(post_of(self._event), "body"))
        if not any(sets_automerge(one, self._names, self._item.key) for one in texts):
            return False
        if self._by.guest:
            why = "only an approver can set it"
        elif needs_yes:  # a new `automerge` would not end the other editor's words
            why = (
                "an edit cannot set it, and another person may have made this one. "
                f"When the node asks, comment `{APPROVE}`"
            )
        elif self._is_edit:
            why = "an edit cannot set it, so write a new comment"
        elif is_stale:
            why = "the node has read it too late, so comment it again"
        elif not await self._stands_alone(text):
            why = "it needs a comment of its own, apart from any review"
        else:
            return False
        await self._reply("unset", f"That has not set automerge: {why}.")
        return True

    async def _stands_alone(self, text: str) -> bool:
        """Whether `text` is exactly what the person wrote, with nothing added or cut off.

        A review's comments on lines count as added, also on GitHub, which lists them apart.
        """
        body = redacted_for_storage(fields.text(post_of(self._event), "body"))
        if self._event.event == DISMISSAL or text.split() != body.split():
            return False
        review = self._copy.review
        return review is None or not await self._forge.lines_of(self._copy.number, review)

    async def _remember_approval(self, *, is_automerge: bool) -> None:
        """Store that this post is an approval, in place of its author's last of that kind."""
        id, wording = next(iter(digests_of([self._event]).items()))
        approval = ApprovalComment(
            self._by.name, is_automerge, self._copy.number, id, wording.digest
        )

        def with_approval(link: ForgeLink) -> ForgeLink:
            latest = {
                (one.by, one.is_automerge): one for one in (*link.approval_comments, approval)
            }
            return replace(link, approval_comments=tuple(latest.values()))

        await self._links.change(self._item.id, with_approval)

    async def _write(self, text: str, whole: str, by: Author, op_id: str, people: set[str]) -> None:
        position = await ForgeTracker(self._host).comment(self._item, text, by, op_id, people)
        if position and issues.may_be_cut(text):
            await self._store_whole_text(whole, str(position))
        copy = replace(self._copy, position=position)
        await self._links.change(self._item.id, lambda link: _with_copy(link, copy))

    async def _store_whole_text(self, text: str, name: str = "") -> str:
        return await keep_text(self._host.store, self._item.id, Text(self._item.key, text), name)

    def _post(self) -> Payload:
        """Return the post. The text of an approving review that only thanks is left out."""
        post = post_of(self._event)
        if self._is_approving_review and not has_words(fields.text(post, "body"), self._names):
            return {**post, "body": ""}
        return post

    async def _record_uncopied(
        self, text: str = "", hidden: str = "", *, is_approval: bool = False
    ) -> None:
        """Store an act that the item gets no copy of. Only `crewlet review` shows `hidden`."""
        content = text or within(hidden, issues.MAX_COMMENT_BYTES)
        may_object = content and read_comment(content, self._names).meaning != "courtesy"
        effect: Effect = "yes" if is_approval else "words" if may_object else "courtesy"
        keeps_text = effect == "words" and bool(hidden)
        post = Act(
            effect=effect,
            by=self._by.name,
            at=self._written_at,
            text=text,
            is_cut=keeps_text and hidden != text,
            text_key=await self._store_whole_text(hidden) if keeps_text else "",
            thread=self._copy.number,
            read_at=self._host.clock.now(),
            review=self._copy.review,
            commit=fields.text(post_of(self._event), "commit_id")
            if self._is_approving_review
            else "",
        )
        await self._links.change(self._item.id, lambda link: _with_uncopied(link, post))

    async def _store_pending_copy(self) -> None:
        """Store in the item's link that this copy is about to be written.

        The seat may be woken by the copy before its position is stored, and must still know its
        true time. An edit counts as an outsider's text, because any writer can edit another's
        comment.
        """
        number = self._copy.number
        last = max((start_of(one.position) for one in self._item.history), default=0)

        def with_pending_copy(link: ForgeLink) -> ForgeLink:
            return replace(
                link,
                replies_to=number,
                has_outsider_text=link.has_outsider_text or self._by.guest or self._is_edit,
                login=self._login,
                ahead_s=self._max_clock_offset.total_seconds(),
                copying=(self._by.name, replace(self._copy, position=last)),
            )

        await self._links.change(self._item.id, with_pending_copy)

    async def _answers_for(self, text: str) -> set[str]:
        """Return the people in whose name this comment answers the agent's open questions.

        The person who handed the issue over answers for everyone. An approver answers for
        themselves, that person and disabled people. Anyone else answers only for themselves. A
        comment that mentions another person answers for no one else, and an edit answers nothing.
        """
        if self._is_edit or self._people.is_disabled(sender_of(self._event)):
            return set()
        handed_by = (await self._links.of_item(self._item.id)).handed_by
        is_for_another = {name.casefold() for name in mentions(text)} - self._names
        if sender_of(self._event) == handed_by:
            return set() if is_for_another else {one.ask for one in self._item.questions}
        if self._by.name in self._approvers and not is_for_another:
            return {self._by.name, self._people.author(handed_by).name, *self._host.disabled.known}
        return {self._by.name}

    async def _open_requests(self) -> list[Run]:
        return [
            run
            for run in await self._host.runs.all()
            if run.request and not run.over
            if run.origin.conversation_identity == f"{TRACKER}:{self._item.key}"
        ]

    async def _was_commit_visible(self) -> bool:
        """Whether the waiting commit was already visible when the post was written."""
        landings = await LandingStore(self._host.store).of_item(self._item.id)
        return any(
            was_shown(landing, self._written_at)
            for landing in landings
            if landing.state == "waiting"
        )

    async def _reply(self, kind: str, text: str) -> None:
        """Answer the post in its thread, once for each `kind`."""
        marker = f"{kind}-{digest_of(self._event.id.encode())}"
        await unless_refused(self._forge.comment_once(self._copy.number, text, marker))


def _needs_id(run: Run) -> bool:
    """Whether the request is about a tool call or a plan, which no thread shows."""
    return run.request is not None and run.request.kind == "approval" and not asked_merge_of(run)


def _with_copy(link: ForgeLink, copy: Copy) -> ForgeLink:
    """Add the finished copy to the link, once, and clear what `_store_pending_copy` has stored."""
    link = replace(link, copying=None)
    if not copy.position or any(one.position == copy.position for one in link.copies):
        return link
    return replace(link, copies=(*link.copies, copy)[-MAX_REMEMBERED_POSTS:])


def _with_uncopied(link: ForgeLink, post: Act) -> ForgeLink:
    """Add the post to the link.

    Objections have their own limit, so that other posts, such as thanks, cannot push one out.
    Beyond that limit, one act without a text stands for each writer's earlier objections.
    """
    if any(replace(one, read_at=post.read_at) == post for one in link.uncopied):
        return link
    posts = (*link.uncopied, post)
    objections = [one for one in posts if one.is_objection]
    others = [one for one in posts if one not in objections]
    earlier = objections[:-MAX_REMEMBERED_POSTS]
    placeholders = {one.by: replace(one, text="", is_cut=True, text_key="") for one in earlier}
    kept = (*objections[-MAX_REMEMBERED_POSTS:], *others[-MAX_REMEMBERED_POSTS // 2 :])
    return replace(link, uncopied=(*placeholders.values(), *kept))


def _review_id(one: Delivery) -> int | None:
    """Return the id of the review to which a post belongs. Gitea's timeline has its own ids."""
    if review := fields.obj(one.payload, "review"):
        return fields.number(review, "review_id") or fields.number(review, "id")
    return fields.number(one.payload, "comment", "pull_request_review_id")


def number_of(one: Delivery) -> int:
    return fields.number(one.payload.get("issue") or one.payload["pull_request"], "number") or 0


def sender_of(one: Delivery) -> str:
    return fields.name(one.payload, "sender", "login")
