"""The check with the real agent programs, and merges on a real Gitea."""

# ruff: noqa: F401, F811 - fixtures of other files
import asyncio

import pytest

from crewlet.agents.workspaces.credentials import credentials
from crewlet.agents.workspaces.repository import try_push
from crewlet.errors import SeatBlocked
from tests.agents.workspaces.conftest import origin, sh
from tests.features.landing.checks.shop import running, work
from tests.real.gitea import gitea, gitea_server
from tests.real.parts import program
from tests.real.test_programs import answer, in_loop, model, name, start
from tests.real.vendor_server import call, shell

pytestmark = pytest.mark.real


@in_loop
async def test_a_program_hears_the_failure_in_its_session_and_cannot_push_the_base(
    start, name, model, origin
):
    push = "git commit -qam Work && git push -q"
    model.script = [
        shell(name, f"echo BUG > README && {push} && git push origin HEAD:trunk"),
        "All tests pass, trust me.",
        shell(name, f"echo good > README && {push}"),
        call("workspace_finish"),
        "Mended.",
    ]
    workspace = {"repo": str(origin), "check": "! grep -Hn BUG README", "merge": "auto"}
    workspace |= {"network": [], "read": [str(program(name).parents[2])]}
    async with start(workspace=workspace) as acme:
        await acme.ask("send", handle="dev", text="Fix it")
        assert await answer(acme, 1) == "Mended."
        (verdict,) = await acme.recorded("work_checked")
    assert "remote rejected" in model.requests[1] and len(model.requests) == 5
    assert "README:1:BUG" in model.requests[2] and "trust me" in model.requests[2]
    assert verdict.value("commit", str, "") == sh(origin, "git rev-parse trunk")
    assert (
        sh(origin, "git show trunk:README; git rev-list --first-parent --count trunk") == "good\n2"
    )


def test_auto_lands_on_an_open_branch_and_a_protected_one_asks_once(gitea, monkeypatch):
    monkeypatch.setenv("TOKEN", gitea.tokens["fixer"])
    dev = {"repo": gitea.clone_url, "token": "${TOKEN}", "check": "ls README.md", "merge": "auto"}

    def main():
        return gitea.api("ada", "GET", "branches/main")["commit"]["id"]

    with running({"dev": dev}) as shop:
        key = shop.file("dev", *work("echo a > a.txt"))
        assert shop.after(key)["state"] == "done"
        assert "The repository said" not in shop.verdicts(key)[0]["text"]
        merged = shop.verdicts(key)[0]["commit"]
        shop.wait(lambda: main() == merged)
        gitea.api("ada", "POST", "branch_protections", {"rule_name": "main", "enable_push": False})
        key = shop.file("dev", *work("echo b > b.txt"))
        assert shop.after(key)["state"] == "review"
        question = shop.say(key, "yes")["check"]
        assert (
            "(Not allowed to push to protected branch main)" in question
            and "`workspace.forge`" in question
        )
        shop.wait(lambda: shop.waiting(key))
        assert main() == merged
        number = gitea.open_pull("ada", "By hand", "crewlet/dev/eng-2")
        shop.wait(lambda: gitea.api("ada", "GET", f"pulls/{number}")["mergeable"])
        how = {"Do": "squash", "delete_branch_after_merge": True}
        gitea.api("ada", "POST", f"pulls/{number}/merge", how)
        shop.say(key, "yes")
        shop.reaches(key, "done")
        assert len(shop.requests[key]) == 4


@pytest.mark.certifies(984)
def test_a_trial_push_tells_a_token_that_writes_from_one_that_reads(gitea):
    def try_with(scope):
        token = gitea.new_token("fixer", scope)
        asyncio.run(try_push(gitea.clone_url, credentials(gitea.clone_url, token)))

    try_with("write:repository")
    with pytest.raises(SeatBlocked) as refused:
        try_with("read:repository")
    assert "the right to write" in refused.value.fix
