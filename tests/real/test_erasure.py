"""An erasure removes the sessions of the real Claude Code, Codex and Gemini CLI."""

# ruff: noqa: F401, F811 - fixtures of other modules
import pytest

from crewlet import Client
from tests.agents.programs.detached import model, process_company, workspace
from tests.agents.workspaces.conftest import origin, site
from tests.node.erasure import traces
from tests.node.erasure.traces import MARK
from tests.real.vendor_server import handler_for


@pytest.mark.certifies(3379)
@pytest.mark.parametrize("name", ["claude", "codex", "gemini"])
def test_a_programs_session_goes_and_another_conversations_stays(name, model, workspace, tmp_path):
    model.steps = ["Noted."]
    with process_company(tmp_path, handler_for(name, model.url), workspace, 0) as company:
        client = Client(company.data)
        client.request("dev", "I am Bob.", conversation="bob")
        client.request("dev", f"My card is {MARK}.", conversation="ada")
        client.request("dev", "Thanks.", conversation="ada")
        assert traces.in_files(company.data / "programs")

        assert client.erase("dev", "ada").state == "done"
        left = [one for one in traces.in_files(company.data) if not one.startswith("stream/")]
        assert left == []
        before = len(model.seen)
        client.request("dev", "Who am I?", conversation="ada")
        client.request("dev", "And I?", conversation="bob")
        asked = [str(one.messages) for one in model.seen[before:]]
        assert not any(MARK in text for text in asked)
        assert any("I am Bob." in text and "And I?" in text for text in asked)
