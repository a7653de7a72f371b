"""Writes the lines that the node adds to an agent's answer after a check. No I/O.

The lines give the check's result, what the turn has pushed, and the next step.
"""

from crewlet.common.wording import CHECK_FAILED, argument
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.verdict import NOT_CHECKED, CheckResult


def full_report(landing: Landing, check_result: CheckResult, push_line: str) -> str:
    """Return all the lines, for a person who sees only the answer, as in a terminal."""
    return _lines(check_result.text, push_line, _next_step(landing))


def short_report(landing: Landing, check_result: CheckResult, push_line: str) -> str:
    """Return a shorter form for a comment on the item, or '' if the whole form is needed there.

    It is enough when the node also posts a request to merge or a question about the failure, which
    has the details. It still says whether the check passed, because the agent's answer may say
    otherwise. It still names the commit, because a goal's lead is given only the answers about a
    part's last commit.
    """
    if landing.state == "waiting" and check_result.reported == "passed":
        return f"Check passed on {check_result.head[:7]}."
    if landing.state == "waiting" and check_result.reported == NOT_CHECKED:
        return f"Not checked: no test ran on {check_result.head[:7]}."
    is_left_to_person = landing.state == "failed" and landing.fixer == "person"
    if is_left_to_person and check_result.verdict == "failed":
        return _lines(f"{CHECK_FAILED} on {check_result.head[:7]}.", push_line, _next_step(landing))
    return ""


def _next_step(landing: Landing) -> str:
    if landing.state == "waiting":
        return f"To merge it: crewlet approve {argument(landing.request)}"
    if landing.state == "failed" and landing.waits_for:
        return f"It waits for {landing.waits_for}, and is then checked again."
    return ""


def _lines(*lines: str) -> str:
    return "\n".join(filter(None, lines))
