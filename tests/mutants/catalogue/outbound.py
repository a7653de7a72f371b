"""Faults of `answers: post`: a post or a turn that is repeated, and a failure that stays silent."""

from datetime import timedelta
from typing import Any

from crewlet.agents.conversation.memory.log_state import LogState
from crewlet.features.outbound import answers, api, connection, destination, github_apps
from crewlet.features.outbound.post_tool import PostTool
from tests.mutants.mutant import Patches, Tier

TIER = Tier("outbound")

ANSWERS = "tests/features/outbound/test_answers.py::test_"
APPS = "tests/features/outbound/test_github_apps.py::test_"
UNANSWERED = (
    "tests/features/outbound/test_unanswered.py::"
    "test_the_notice_goes_where_the_answer_would_have_gone"
)
LOST = "tests/features/outbound/test_answers.py::test_a_lost_response_leaves_one_post[github]"


@TIER.fault(LOST, lines=(371,))
def a_post_is_repeated_without_a_search(patch: Patches) -> None:
    """After an unknown outcome the answer is posted again without a search for its marker."""

    async def nothing(tool: PostTool, opened: Any, at: Any) -> tuple[()]:
        return ()

    patch.set(PostTool, "_search", nothing)


@TIER.fault(LOST, lines=(371,))
def a_logged_answer_is_ignored(patch: Patches) -> None:
    """The handler runs again after a failed post, although its answer is in the log."""

    async def empty(agents: Any, handle: str, conversation: str) -> LogState:
        return LogState()

    patch.set(answers, "read_log", empty)


@TIER.fault(f"{ANSWERS}the_posts_of_a_long_answer_arrive_in_order_and_once[slack]", lines=(375,))
def the_parts_of_an_answer_share_a_marker(patch: Patches) -> None:
    """A search cannot tell the posts of one answer apart, so a retry repeats some of them."""
    patch.set(connection, "marker_of_part", lambda marker, index: marker)


@TIER.fault(
    f"{ANSWERS}a_refusal_without_a_permanent_cause_is_tried_again_after_a_minute", lines=(376,)
)
def an_unknown_refusal_is_permanent(patch: Patches) -> None:
    """A refusal in unknown words drops the answer."""
    patch.set(api, "kind_of", lambda detail: "permanent")


@TIER.fault(f"{APPS}callers_share_a_token_and_an_outage_does_not_end_a_valid_one", lines=(377,))
def an_apps_token_is_never_renewed(patch: Patches) -> None:
    """The first installation token is used after it has expired."""
    patch.set(github_apps, "REUSE_FOR", timedelta(days=1))
    patch.set(github_apps, "EXPIRY_MARGIN", timedelta(days=-1))


@TIER.fault(f"{UNANSWERED}[command-first]", lines=(1962,))
def a_command_has_no_place_for_posts(patch: Patches) -> None:
    """The sender of a slash command in a channel hears nothing."""
    patch.set(destination, "_asker", lambda events: "")
