"""Reads one item's history, with its issue and pull request, and judges each comment there."""

from msgspec.structs import replace

from crewlet.features.approvals.grammar import read_comment
from crewlet.features.approvals.names import own_names
from crewlet.features.landing.checks.lineage import items
from crewlet.features.landing.checks.lineage.ancestors import AncestorItem, Ancestors
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.comment_rules import (
    AskedRequest,
    CommentContext,
    with_effect_on_merge,
)
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER


async def comments_on(
    reads: ReadCache, landing: Landing, key: str
) -> tuple[list[Act], CommentContext]:
    """Return people's comments on the branch's own item since an agent has it, as `posts_on`."""
    item = (await reads.ancestry(key))[0]
    ancestor = AncestorItem(item, "own", Ancestors(reads).end_of_task(item))
    acts, context = await posts_on(reads, landing, ancestor, is_own=True)
    return [
        one for one in acts if one.field == "comment" and not ancestor.is_part_of_task(one)
    ], context


async def posts_on(
    reads: ReadCache, landing: Landing, ancestor: AncestorItem, *, is_own: bool
) -> tuple[list[Act], CommentContext]:
    """Return the acts in the item's history and on its forge, and the facts that judged them.

    Only on the branch's own item can a comment approve that branch.
    """
    company, item = reads.host.company(), ancestor.item
    acts, login = [*items.changes_on(ancestor, company)], ""
    if reads.forge is not None:
        acts, login = await reads.forge.complete(item.id, acts)
    context = CommentContext(
        approvers=company.approvers_of(landing.seat), merge=merge_mode_of(reads.host, landing)
    )
    if not acts:
        return acts, context
    names = own_names(company, landing.seat if is_own else item.assignee, login)
    parsed = {
        one.position: read_comment(one.text, names, item.key, company.projects)
        for one in acts
        if one.field == "comment"
    }
    commands = {position for position, one in parsed.items() if one.meaning in ("go-ahead", "no")}
    # Reading the requests is costly, and only a command that is not handled yet needs them.
    if is_own and commands - {one.position for one in landing.handled_comments}:
        context = replace(context, requests=await _requests(reads.host, landing, item.key))
    answers = {one.act.position for one in item.changes if one.is_answer}

    def with_effect(act: Act) -> Act:
        if act.field != "comment":  # a review approves only its own pull request
            return act if is_own or act.effect != "yes" else replace(act, effect="courtesy")
        act = replace(act, parsed=parsed[act.position])
        is_asked = act.position in answers  # the comment answers a question on the item
        if is_own:
            return with_effect_on_merge(landing, context, act, is_asked=is_asked)
        return items.comment_on_other_item(act, ancestor, context.approvers, is_asked=is_asked)

    return [*map(with_effect, acts)], context


def merge_mode_of(host: Host, landing: Landing) -> str:
    """Return the `workspace.merge` that applies to the branch. A pull request has its own."""
    spec = host.company().workspaces.get(landing.seat)
    return (
        landing.pull.merge if landing.pull and landing.has_pull else spec.merge if spec else "off"
    )


async def _requests(host: Host, landing: Landing, key: str) -> list[AskedRequest]:
    """Return the requests that a command on this item could be meant for.

    A request that has ended is included if a comment answered it that the landing has not handled.
    That comment must not be taken for an approval of the merge.
    """
    handled_ids = {one.event_id for one in landing.handled_comments}
    found = []
    for run in await host.runs.all():
        is_here = run.origin.conversation_identity == f"{TRACKER}:{key}"
        if run.request is None or not (is_here or run.run_id == landing.request):
            continue
        verdict = run.request.verdict
        if not run.over or (verdict and verdict.event_id and verdict.event_id not in handled_ids):
            until = verdict.at if verdict else None
            found.append(
                AskedRequest(run_id=run.run_id, approvers=run.of, since=run.opened_at, until=until)
            )
    return found
