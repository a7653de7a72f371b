"""Finds edits that the forge's timeline does not list, and records them on the tracker's item.

Those are a new text of the issue or of the pull request's description, and an approval that was
edited or deleted. Each may take an approval back, so each counts as an objection.
"""

from contextlib import suppress

from msgspec.structs import replace

from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.features.landing.forge import acts, issues
from crewlet.features.landing.forge.intake.filing import author_of
from crewlet.features.landing.forge.intake.poll_context import UNNAMED, PollContext
from crewlet.features.landing.forge.links import ApprovalComment, ForgeLink
from crewlet.features.landing.forge.posts import PostDigest, digests_of
from crewlet.features.landing.polling.deliveries import Delivery, seconds
from crewlet.features.landing.polling.other_posts import ENTRY
from crewlet.features.landing.polling.poller import Thread
from crewlet.features.work.tracker.results import Detail
from crewlet.sources import fields
from crewlet.sources.fields import Payload
from crewlet.storage.statelog.domain import Rejected


class EditFinder:
    """Looks at one thread of `item`. Methods raise PostFailed and CrewletError."""

    def __init__(self, context: PollContext, thread: Thread, item: Detail) -> None:
        self._context = context
        self._thread = thread
        self._item = item

    async def copy_text_edits(self) -> None:
        link = await self._context.links.of_item(self._item.id)
        listed = self._thread.issue
        if listed and self._thread.number == link.issue:
            if not link.is_by_stranger and link.issue_digest != issues.digest_of_issue(listed):
                await self._copy_issue_edit(link)
        elif self._thread.number == link.pull and listed.get("state") == "open":
            await self._copy_description_edit(link.description)

    async def _copy_issue_edit(self, link: ForgeLink) -> None:
        """Copy the issue's new text, if its author has write access to the repository.

        Only the author and people with write access can edit an issue, so with such an author the
        editor is sure to have write access too. If the forge names no editor, the copy is in the
        author's name, and a new text also counts as anyone's.
        """
        context = self._context
        # Read the issue again: the poll's copy may be older than the digest stored in `link`.
        issue = await context.forge.issue(self._thread.number)
        await context.host.disabled.confirm()
        if await context.people.access_of(author_of(issue)) != "writer":
            return
        digest = issues.digest_of_issue(issue)
        if link.issue_digest not in ("", digest):  # with '', no earlier text is known to compare
            since = context.ages.filed(self._item)
            edits = await context.forge.description_edits(self._thread.number, since, of_issue=True)
            *earlier, (editor, _) = sorted(
                (edits or {author_of(issue): 0.0}).items(), key=lambda one: one[1]
            )
            renamers = acts.renamers_among(self._thread.history, since)
            earlier += [one for one in renamers.items() if one[0] != editor]
            edit = self._edit(digest, editor, seconds(issue, "updated_at"))
            if edits is None and not self._is_only_renamed(issue, link.issue_digest):
                earlier.append((UNNAMED, edit.at))
            text, url = issues.edit_of(issue), fields.short(issue, "html_url")
            keys = context.keys_by(editor, text)
            for login, at in earlier:  # the last editor's `automerge` must not end their words
                note = self._edit(digest, login, at)
                await context.record_edit(note, self._item, keys, text, url)
            await self._copy_edit(edit, text, is_collaborator=True)
        await context.links.change(self._item.id, lambda link: replace(link, issue_digest=digest))

    def _is_only_renamed(self, issue: Payload, known: str) -> bool:
        """Whether the issue has the `known` digest under one of its former titles."""
        titles = {
            fields.text(one.payload, "rename", "from") or fields.text(one.payload, "old_title")
            for one in self._thread.history
        }
        return any(
            issues.digest_of_issue({**issue, "title": one}) == known for one in titles - {""}
        )

    async def _copy_description_edit(self, known: PostDigest) -> None:
        """Copy the pull request's new description, unless only apps have edited it."""
        context, number = self._context, self._thread.number
        if known.digest == issues.digest_of_body(fields.text(self._thread.issue, "body")):
            return
        # Read the pull request again: the poll's copy may be older than the `known` digest.
        if not (pull := await context.forge.issue(number)):
            return
        new = PostDigest(
            issues.digest_of_body(fields.text(pull, "body")), seconds(pull, "updated_at")
        )
        if known.digest not in ("", new.digest):
            since = max(known.changed_at, seconds(pull, "created_at"))
            edits = await context.forge.description_edits(number, since)
            text = issues.description_of(pull)
            is_collaborator = await self._only_writers_can_edit(pull)
            for login, at in ({UNNAMED: new.changed_at} if edits is None else edits).items():
                edit = self._edit(new.digest, login, at)
                if login == UNNAMED or not is_collaborator:  # no review can take such a note back
                    hidden = "" if is_collaborator else text
                    await self._copy_edit(
                        edit, text.partition("\n")[0], is_collaborator=False, hidden=hidden
                    )
                if is_collaborator:
                    await self._copy_edit(edit, text, is_collaborator=True)
        await context.links.change(self._item.id, lambda link: replace(link, description=new))

    async def _only_writers_can_edit(self, pull: Payload) -> bool:
        """Whether only people who may push can edit the pull request's description.

        Its author can edit it too, and any reader of the repository can open a pull request.
        """
        author = author_of(pull)
        is_own = author == await self._context.forge.me()
        return is_own or await self._context.people.access_of(author) in ("writer", "agent")

    async def record_changed_approvals(self) -> None:
        """Note each approval in a comment that no longer stands as it was written."""
        context, number = self._context, self._thread.number
        link = await context.links.of_item(self._item.id)
        changed = _edited_or_deleted(
            [one for one in link.approval_comments if one.number == number], self._thread.history
        )
        if not changed:
            return
        # Another reader may have copied the approval after this thread was read.
        changed = _edited_or_deleted(changed, await context.history(number))
        for approval in changed:
            act = Act(
                effect="words",
                by=approval.by,
                at=context.host.clock.now(),
                text=f"(their yes on #{number} was edited or deleted)",
                operation="forge.edit",
            )
            await context.host.use(Recorder).record_on_item(self._item.id, act)
        await context.links.change(
            self._item.id,
            lambda link: replace(
                link,
                approval_comments=tuple(
                    one for one in link.approval_comments if one not in changed
                ),
            ),
        )

    def _edit(self, name: str, login: str, at: float) -> Delivery:
        number = self._thread.number
        payload = {"action": "edited", "issue": {"number": number}, "sender": {"login": login}}
        return Delivery(f"{self._item.id}-{number}-{login}-{name}", at, ENTRY, payload)

    async def _copy_edit(
        self, edit: Delivery, text: str, *, is_collaborator: bool, hidden: str = ""
    ) -> None:
        copying = await self._context.copier_for(edit, self._item)
        with suppress(Rejected):  # the item was purged
            await copying.copy_act(
                text, self._context.op_id(edit), is_collaborator=is_collaborator, hidden=hidden
            )


def _edited_or_deleted(
    approvals: list[ApprovalComment], history: list[Delivery]
) -> list[ApprovalComment]:
    current = {(id, one.digest) for id, one in digests_of(history).items()} if approvals else set()
    return [one for one in approvals if (one.post, one.digest) not in current]
