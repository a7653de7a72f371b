"""Faults of agent programs: secrets that reach them, and sessions that are paid twice."""

from crewlet.agents.gateway import model
from crewlet.agents.models.parts import RequestSizes
from crewlet.agents.programs import gemini, handler, instructions, launcher
from crewlet.agents.programs.preset import json_lines
from crewlet.agents.programs.program_turn import ProgramTurn
from crewlet.agents.programs.sessions import ProgramSession
from tests.mutants.mutant import Patches, Tier

TIER = Tier("programs")
TURNS = "tests/agents/programs/test_program_turns.py"
GATEWAY = "tests/agents/programs/test_model_gateway.py"
RULES = "tests/agents/programs/test_bad_night.py"
SESSIONS = "tests/agents/programs/test_sessions.py"


@TIER.fault(f"{TURNS}::test_a_program_uses_the_seats_tools_and_gets_no_other_secret", lines=(350,))
def a_program_inherits_every_variable(patch: Patches) -> None:
    """The program gets the node's whole environment, with the tokens of the seat's tools."""
    patch.set(handler, "passed_on", lambda spec, inherited: dict(inherited))


@TIER.fault(
    f"{TURNS}::test_a_conversation_resumes_its_session_and_another_node_starts_from_a_summary",
    lines=(351,),
)
def a_session_is_charged_whole(patch: Patches) -> None:
    """Each turn is charged the cost of the whole session, which the program reports."""
    patch.set(ProgramSession, "own_share", lambda session, report, preset: report)


@TIER.fault(
    f"{GATEWAY}::test_programs_on_three_nodes_and_their_sub_agents_stay_within_one_budget",
    lines=(369,),
)
def a_programs_input_is_not_reserved(patch: Patches) -> None:
    """Requests under way together pass the budget."""
    patch.set(RequestSizes, "most_tokens", lambda parts, earlier: 0)


@TIER.fault(
    f"{SESSIONS}::test_an_unexplained_failure_is_the_messages_only_if_a_run_without_mail_works",
    lines=(580,),
)
def an_unknown_error_is_blamed_on_the_message(patch: Patches) -> None:
    """A disabled account or a wrong argument turns each message into a dead letter."""
    patch.set(ProgramTurn, "_unexplained_reason", lambda turn, result: "")


@TIER.fault(
    f"{SESSIONS}::test_a_try_that_gets_no_answer_leaves_nothing_in_the_session", lines=(2000,)
)
def a_refused_prompt_stays_in_the_session(patch: Patches) -> None:
    """Each try of a held seat makes all later requests larger."""
    patch.set(launcher, "rewind", lambda home, pattern, ends: None)


@TIER.fault(f"{RULES}::test_a_run_that_gemini_stops_is_no_answer", lines=(2001,))
def a_warning_of_gemini_is_ignored(patch: Patches) -> None:
    """The remark before a loop passes for the answer."""
    patch.set(
        gemini,
        "json_lines",
        lambda text: (one for one in json_lines(text) if "severity" not in one),
    )


@TIER.fault(f"{RULES}::test_the_gateway_restores_what_was_escaped_for_gemini", lines=(2002,))
def an_at_word_is_not_escaped(patch: Patches) -> None:
    """Gemini CLI replaces `@dev` by a file."""
    patch.set(model, "ESCAPED_AT", "@")


@TIER.fault(f"{RULES}::test_each_instruction_is_read_or_quoted_or_named", lines=(2003,))
def further_instructions_are_not_named(patch: Patches) -> None:
    """A program never learns of a subfolder's rules."""
    patch.set(instructions, "instruction_files", lambda paths: [])


@TIER.fault(
    f"{SESSIONS}::test_each_start_has_the_role_in_its_system_text_and_in_no_message", lines=(2004,)
)
def the_role_is_only_a_message(patch: Patches) -> None:
    """A summary within the turn drops the role."""
    patch.set(ProgramTurn, "_lasting_instructions", lambda turn, standing: {})
