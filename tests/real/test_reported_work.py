"""The node's line, and the way back for unpushed work, with the real programs."""

# ruff: noqa: F811

import pytest

from tests.agents.workspaces.conftest import origin, sh  # noqa: F401 - a fixture
from tests.real.test_programs import WITHIN_S, in_loop, model, name, shell, start  # noqa: F401


@pytest.mark.real
@in_loop
async def test_a_program_that_forgets_to_push_is_told_once(start, name, model, origin):
    work = shell(name, "mine > new; touch $XDG_CACHE_HOME/kept")
    push = shell(name, "git add -A; git commit -m New; git push")
    model.script = [work, "I have pushed it.", push, "Now I have."]
    setup = "mkdir -p .venv/bin; echo 'echo ours' > .venv/bin/mine; chmod +x .venv/bin/mine"
    workspace = {"repo": str(origin), "network": [], "read": [], "setup": setup}
    async with start(workspace=workspace) as acme:
        await acme.node.send("dev", "fix it")
        ended = await acme.ended(1, WITHIN_S)
    branch = sh(origin, "git branch --format='%(objectname:short=7) to %(refname:short)' -l 'cr*'")
    assert ended.value("work", str, "") == f"pushed {branch}: new +1 -0"
    assert ended.value("answer", str, "") == "Now I have." and len(model.requests) == 4
    assert "not pushed: 1 changed file" in model.requests[2]
    assert list(acme.folder.glob("*/workspaces/caches/dev/seat/kept"))
