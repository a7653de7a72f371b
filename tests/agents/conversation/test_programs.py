"""A program that starts anew is told what was said."""

# ruff: noqa: F811 - fixtures of other modules
import asyncio
import shutil

import pytest

from tests.agents.conversation.talks import document
from tests.agents.loop.rig import unfenced
from tests.agents.programs.company import until
from tests.agents.programs.test_program_turns import company  # noqa: F401


@pytest.mark.real
@pytest.mark.certifies(1900, 1901)
def test_a_new_session_has_the_mail_the_notes_the_comments_and_the_answers(company, tmp_path):
    async def main():
        first = {
            "shell": f"touch {tmp_path}/began; until [ -e {tmp_path}/told ]; do sleep 0.1; done",
            "calls": [["board__comment", {"text": comment}]],
            "result": {"result": draft},
        }
        async with company(first, *[{"result": first["result"]}] * 3) as acme:
            await acme.node.send("dev", task, conversation="c")
            await until(lambda: asyncio.to_thread((tmp_path / "began").exists))
            await acme.ask("seat.tell", handle="dev", text="Use semicolons")
            (tmp_path / "told").touch()
            await acme.ended(1)
            for sessions in list(tmp_path.glob("**/projects")):
                shutil.rmtree(sessions)
            await acme.node.send("dev", "Go on", conversation="c")
            await acme.ended(2)
            return acme.runs[-1]["stdin"]

    task, comment, draft = (document(name, 3000) for name in ("task", "comment", "draft"))
    text = asyncio.run(main())
    assert task in unfenced(text) and "Use semicolons" in unfenced(text)
    assert all(own in text and own not in unfenced(text) for own in (comment, draft))
