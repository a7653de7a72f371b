"""A value in a command that crewlet prints is one word for the shell, and no option."""

import ast
import asyncio
import re
import shlex

import pytest

from crewlet.turn import Suspend
from crewlet.turns.runs.state_machine import command_for
from tests.features.approvals.office import in_office
from tests.test_tidy import SOURCES

pytestmark = pytest.mark.slow

PLAIN = re.compile(
    r"(?:argument|shlex\.quote)\(.*"
    # Handles, and the ids and names whose characters crewlet chooses or checks.
    r"|(?:.*\.)?(?:handle|target|seat|node|id|channel|number|version|seed|profile|_domain)"
    r"|seats\[0\]|(?:grant|spec|written\[0\])\.name|name|\w+\['(?:id|key|version)'\]"
    # The command's own words.
    r"|command|words|line|minutes|draft\.again|name\.partition.*"
)
IN_COMMAND = re.compile(r"(?:`|^ *|: )crewlet (?!needs|has|cannot|sets|never)[a-z][^`\n]*\Z", re.M)


def test_each_value_in_a_printed_command_is_quoted_or_plain() -> None:
    unquoted = []
    for path in SOURCES:
        if not re.search(r"crewlet [a-z].*\{", source := path.read_text()):
            continue
        for node in ast.walk(ast.parse(source)):
            before = ""
            for part in node.values if isinstance(node, ast.JoinedStr) else ():
                if isinstance(part, ast.Constant):
                    before += part.value
                elif IN_COMMAND.search(before) and not PLAIN.fullmatch(ast.unparse(part.value)):
                    unquoted.append(f"{path.name}:{node.lineno} {ast.unparse(part.value)}")
    assert not unquoted, "pass these through crewlet.common.wording.argument"


def words_after(start: str, rows) -> list[str]:
    texts = " ".join(str(value) for row in rows for value in row.values())
    return shlex.split(re.search(f"`crewlet {start} dev ([^`]*)`", texts)[1])


@pytest.mark.parametrize("value", ["a b; touch x", "it's $(id)", "--force"])
def test_a_run_id_and_a_hold_are_one_argument(value) -> None:
    words = ["--", value] if value.startswith("-") else [value]

    async def test(office) -> None:
        await office.say("bob", "@dev build")
        held = await office.first.ask("seat.hold", handle="dev", reason=value)
        why = await office.first.ask("why", handle="dev")
        assert words_after("run show", why) == words
        assert words_after("seat release", why) == words_after("seat release", held) == words
        run = await office.first.node.runs.get("dev", value)
        assert shlex.split(command_for(run))[4:] == [*words, "TEXT"]

    in_office(test, lambda *_: asyncio.sleep(0, Suspend(value)))
