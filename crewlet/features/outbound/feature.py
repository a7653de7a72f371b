"""Adds to a node the posting of answers and notices at vendors, such as GitHub or Slack.

With `answers: post`, a seat's answer is posted in the conversation that woke it.
"""

from functools import partial

from crewlet.agents.posting import posts_answer, posts_result
from crewlet.agents.services import agents_of
from crewlet.company import Company
from crewlet.errors import StoreUnavailable
from crewlet.features.outbound.earlier_posts import earlier_posts
from crewlet.features.outbound.line_comments import with_line_comments
from crewlet.features.outbound.poster import Items, Poster
from crewlet.features.outbound.unanswered import UnansweredNotices
from crewlet.framework.feature import Host, Parts
from crewlet.turns.attempt import Stopped
from crewlet.turns.context import node_context
from crewlet.turns.contract.outcomes import PostDelayed
from crewlet.turns.contract.turn import Outcome, Turn
from crewlet.turns.hooks import Call, TurnHooks


async def setup(host: Host) -> Parts:
    def find_items() -> Items | None:
        return host.find(Items)  # type: ignore[type-abstract]

    poster = Poster(host.company, host.clock, find_items=find_items)
    hooks = TurnHooks(wrap=(partial(with_line_comments, poster),))
    hooks += TurnHooks(wrap=(partial(post_answer, poster),)).only_for(_may_post)
    unanswered = UnansweredNotices(host, poster)
    return Parts(
        hooks=hooks + TurnHooks(ended=(unanswered.after_turn,)),
        listeners=(unanswered.hear,),
        running=(unanswered.running,),
        provides=(poster,),
        reveal=poster.reveal,
        threads=(partial(earlier_posts, host, poster),),
    )


def _may_post(company: Company, handle: str) -> bool:
    """Whether the seat may have anything to post. A model may post its result on an item."""
    return company.posts_answers(handle) or company.has_model(handle)


async def post_answer(poster: Poster, call: Call, turn: Turn) -> Outcome | Stopped:
    """Run the turn, and post its answer if its seat and its conversation call for that."""
    context = node_context(turn)
    agents = agents_of(turn)
    if context is None or agents is None:
        return await call(turn)
    only_results = posts_result(agents.company(), turn)
    if not (only_results or posts_answer(agents.company(), turn)):
        return await call(turn)
    from crewlet.features.outbound.answers import PostingTurn  # most companies never need it
    from crewlet.features.outbound.working_sign import with_sign

    call = partial(with_sign, poster, call)
    try:
        return await PostingTurn(turn, context, agents, poster, only_results=only_results).run(call)
    except StoreUnavailable as error:
        return PostDelayed(f"the conversation log is unavailable: {error}")
