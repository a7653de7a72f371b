"""Gives a landing exactly one open pull request.

A request to open one may succeed although the node gets no reply. So each try is stored before it
is sent. The next try first waits, and searches for the earlier one's result. If a duplicate still
appears, it is closed.
"""

from functools import partial

from msgspec.structs import replace

from crewlet.features.landing.checks.lineage.ancestors import roots_of
from crewlet.features.landing.checks.machine import pull_inputs
from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.machine.landing import ENDED_STATES, Item
from crewlet.features.landing.checks.machine.pull import PullRequest
from crewlet.features.landing.checks.storage.acts import ORIGINS, key_of
from crewlet.features.landing.forge import description
from crewlet.features.landing.forge.bot_reviews import is_bot
from crewlet.features.landing.forge.intake.reading import Intake
from crewlet.features.landing.forge.issues import digest_of_body
from crewlet.features.landing.forge.links import ForgeLink, repository_key
from crewlet.features.landing.forge.markup import printable
from crewlet.features.landing.forge.posts import PostDigest
from crewlet.features.landing.forge.pulls.visit import Visit
from crewlet.features.landing.forge.vendors import times
from crewlet.features.landing.forge.vendors.client import unless_refused
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.work.tracker.arguments import ListEdit
from crewlet.features.work.tracker.fields import MAX_TITLE
from crewlet.features.work.tracker.writes.commands import UPDATE, CreateItem, UpdateItem
from crewlet.sources.native import NODE
from crewlet.storage.statelog.envelope import SYSTEM, Author


async def open_once(visit: Visit) -> None:
    """Find, reopen or open the branch's pull request, and link it to the items."""
    now = visit.host.clock.now()
    last = visit.pull.last_try
    if last is not None and (now - last).total_seconds() < times.SEARCH_AFTER_S:
        return
    is_wanted = visit.landing.state == "submitted" and not visit.is_in_turn
    if is_wanted and not visit.landing.items:
        await _file_item(visit)
    found = await _search(visit) if is_wanted or visit.pull.tries else None
    if found is None and is_wanted:
        found = await _reopen(visit) or await _open(visit)
    if found is not None:
        await _describe_adopted(visit, found)
        await _link(visit, found)
        if found.state == "open" and found.number != visit.pull.number:
            await Intake(visit.forges, visit.forge).catch_up([found.number])
            await _point_to_successor(visit, found)
        await visit.apply(pull_inputs.Opened(found))
    elif visit.landing.state in ENDED_STATES:
        await visit.apply(pull_inputs.PullDetached())


async def close_duplicates(visit: Visit) -> None:
    """Close any second pull request that one of the node's earlier tries has opened."""
    if visit.pull.tries < 2:
        return
    for one in await _of_branch(visit):
        is_duplicate = (
            one.number != visit.pull.number and description.marker_of(visit.landing) in one.body
        )
        if is_duplicate and one.state == "open":
            await visit.forge.edit_pull(one.number, state="closed")


async def _of_branch(visit: Visit) -> list[PullRequest]:
    since = visit.pull.first_try or visit.host.clock.now()
    return await visit.forge.pulls_of(visit.landing.branch, since)


async def _search(visit: Visit) -> PullRequest | None:
    """Find the branch's pull request: an open one, or a closed one from the node's last tries.

    A person may have opened one, or may have closed the node's before the node knew of it.
    """
    marker = description.marker_of(visit.landing)
    found = [
        one
        for one in await _of_branch(visit)
        if one.state == "open"
        or (visit.pull.tries and marker in one.body and one.number not in visit.pull.replaced)
    ]
    return min(found, key=lambda one: (one.state == "closed", one.number), default=None)


async def _reopen(visit: Visit) -> PullRequest | None:
    """Reopen the branch's closed pull request. Return None if a new one is needed.

    A forge refuses after the branch was deleted or rewritten. And Gitea would not show commits that
    were pushed while the pull request was closed.
    """
    if not (number := visit.pull.number):
        return None
    try:
        if not (await visit.forge.pull(number)).shows(visit.landing.head):
            return None
        await visit.forge.edit_pull(number, state="open")
    except PostFailed as failure:
        if not failure.status:  # the forge has not answered, so this is no refusal
            raise
        return None
    found = await visit.forge.pull(number)
    return found if found.state == "open" else None


async def _open(visit: Visit) -> PullRequest:
    linked_items = await visit.linked_items(exact=True)
    title = description.commit_title(visit.landing) or description.title_of(linked_items)
    title = title or visit.landing.branch[:MAX_TITLE]
    await visit.apply(pull_inputs.Opening(visit.host.clock.now(), title))
    landing = visit.landing
    body = description.body_of(landing, linked_items)
    await _note_description(visit, body)
    return await visit.forge.open_pull(landing.branch, landing.base, title, body)


async def _note_description(visit: Visit, body: str) -> None:
    """Store which description the node has written, so that a later edit is noticed."""
    now = visit.host.clock.now() + visit.forge.api.skew
    written = PostDigest(digest_of_body(body), now.timestamp())
    for item in visit.landing.items:
        await visit.forges.links.change(item.id, lambda link: replace(link, description=written))


async def _point_to_successor(visit: Visit, found: PullRequest) -> None:
    """Comment on the replaced pull request that the work goes on in `found`."""
    text = f"The work goes on in #{found.number}, because this pull request cannot show it."
    for number in visit.pull.replaced[-1:]:
        await unless_refused(visit.forge.comment_once(number, text, f"successor-{found.number}"))


async def _describe_adopted(visit: Visit, found: PullRequest) -> None:
    """If a person has opened the pull request, add the node's description below theirs, once."""
    login = await visit.forge.me()  # empty if the node acts as an app
    is_own = found.author == login if login else is_bot(found.author)
    if visit.pull.tries and is_own:
        # The node has opened it and missed the reply. A person may have edited the body since.
        return
    if found.state == "open" and description.START not in found.body:
        body = description.body_of(visit.landing, await visit.linked_items(), found.body)
        is_written = await unless_refused(visit.forge.edit_pull(found.number, body=body))
        await _note_description(visit, body if is_written else found.body)


async def _link(visit: Visit, found: PullRequest) -> None:
    """Link the pull request and its items to each other."""
    address = visit.forge.address
    for item in reversed([one.item for one in await visit.linked_items(exact=True)]):
        await visit.forges.links.change(
            item.id, partial(_with_pull, repository_key(address), found.number)
        )
        await visit.forges.links.attach(address, found.number, item.key)
        change = UpdateItem(key=item.key, references=ListEdit(add=(found.url,)))
        await visit.tracker.write(UPDATE, change, _node(visit))


def _with_pull(repository: str, number: int, link: ForgeLink) -> ForgeLink:
    if link.repository != repository:
        link = replace(link, repository=repository, issue=0, replies_to=0)
    if link.replies_to and link.pull not in (0, number):
        # A new pull request has replaced the earlier one, so the agent's replies move to it.
        link = replace(link, replies_to=number)
    return replace(link, pull=number)


async def _file_item(visit: Visit) -> None:
    """File an item for work that has none, so that reviews and failures can reach the agent."""
    landing = visit.landing
    subject = next((one.subject for one in landing.work.commits), "")
    where = (
        f"for {landing.delegated_from}"
        if landing.delegated_from
        else f"in {landing.last_turn.conversation}"
    )
    new = CreateItem(
        title=(subject or landing.branch)[:MAX_TITLE],
        body=printable(f"{landing.seat} did this {where}.\n\n{landing.answer}"),
        project=visit.host.company().project_of(landing.seat),
        assignee=landing.seat,
        state="review",
        references=(landing.branch,),
    )
    op_id = visit.tracker.op_id(landing.last_turn.began, landing.id, landing.last_turn.turn_key)
    # Record the conversation that the item comes from, so that objections there still count.
    origin = next(
        one for one in roots_of(landing) if one.conversation == landing.last_turn.conversation
    )
    await ORIGINS.put(visit.host.store, key_of(_node(visit).turn), origin)
    if (item := await visit.tracker.file(new, _node(visit), op_id)) is None:
        raise Stale("its item was purged")
    # The colleague's item had an outsider's text, so the new item gets the same limit on tools.
    if landing.delegated_from and not landing.last_turn.is_trusted:
        await visit.forges.links.change(item.id, lambda link: replace(link, has_outsider_text=True))
    await visit.apply(pull_inputs.Filed(Item(item.key, item.id, claimed_state="done")))


def _node(visit: Visit) -> Author:
    """Return the author for the node's changes to an item.

    It names the seat and a turn, so the change neither wakes that seat nor counts as a person's.
    """
    landing = visit.landing
    return Author(
        name=NODE,
        role=SYSTEM,
        seat=landing.seat,
        turn=landing.last_turn.origin.turn_id or landing.id,
    )
