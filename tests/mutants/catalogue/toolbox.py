"""Faults of the toolbox: a lost write that counts as failed, and answers of any size."""

from typing import Any

from msgspec import structs

from crewlet.agents.tools import toolbox
from crewlet.agents.tools.pool import ServerPool
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.agents.tools.turn_call import TurnCall
from tests.mutants.mutant import Patches, Tier

TIER = Tier("toolbox")

TESTS = "tests/agents/tools/test_"
FAULTS = "tests/agents/tools/test_server_faults.py::"


@TIER.fault(f"{FAULTS}test_a_server_that_hangs_is_replaced", lines=(316,))
def a_lost_write_counts_as_failed(patch: Patches) -> None:
    """A write whose server hangs is reported as failed, so the model makes it again."""
    call = Toolbox.call_offered

    async def certain(
        box: Toolbox, handle: str, offered: Any, arguments: Any, caller: Any = None
    ) -> Any:
        result = await call(box, handle, offered, arguments, caller)
        return structs.replace(result, unknown=False)

    patch.set(Toolbox, "call_offered", certain)


@TIER.fault(f"{FAULTS}test_an_answer_of_50_mb_is_never_held_and_fails_only_its_call", lines=(316,))
def a_tools_answer_has_any_size(patch: Patches) -> None:
    """An answer of 50 MB is collected and parsed on the event loop that renews the leases."""
    from crewlet.agents.tools import stdio

    patch.set(stdio, "MAX_MESSAGE_BYTES", 1 << 30)


@TIER.fault(
    f"{TESTS}tools_on_a_node.py::test_a_rule_that_matches_no_tool_holds_the_seat", lines=(315,)
)
def a_mistyped_rule_guards_nothing(patch: Patches) -> None:
    """A tool whose `approve` entry is mistyped is called without a person."""
    patch.set(toolbox, "check_rules", lambda server, listing: None)


@TIER.fault(
    f"{TESTS}results.py::test_structured_content_follows_a_text_that_lacks_it", lines=(318,)
)
def structured_content_is_dropped(patch: Patches) -> None:
    """The model reads "2 items" and not the items."""
    from crewlet.agents.tools import results

    patch.set(results, "_holds", lambda texts, data: bool(texts))


@TIER.fault(f"{TESTS}questions.py::test_a_server_stays_up_during_an_approval", lines=(319,))
def a_server_is_stopped_during_an_approval(patch: Patches) -> None:
    """The approved click runs in a new browser."""
    sweep = ServerPool._sweep

    def forgetful(pool: ServerPool) -> None:
        pool._turn_state = lambda handle, turn_id: ""
        sweep(pool)

    patch.set(ServerPool, "_sweep", forgetful)


@TIER.fault(
    f"{TESTS}questions.py::test_a_write_that_was_cut_off_while_it_waited_is_not_repeated",
    lines=(320,),
)
def a_waiting_write_is_made_again(patch: Patches) -> None:
    """After a move, the call is made anew, with all that it did before its question."""
    take = TurnCall._take_answer

    async def anew(call: TurnCall) -> Any:
        parked = await take(call)
        call.continues = False
        return parked

    patch.set(TurnCall, "_take_answer", anew)


@TIER.fault(
    f"{TESTS}oauth.py::test_a_login_works_on_every_node_and_one_of_them_refreshes_it", lines=(321,)
)
def a_login_stays_on_its_node(patch: Patches) -> None:
    """A seat that moves is held until a person logs in again."""
    from crewlet.agents.tools import token_store

    patch.set(token_store, "SHARED_KINDS", ())
