"""A person sees the node's line and a failed command beside an agent's claim."""

import pytest

from tests.features.landing.checks import shop


@pytest.mark.long
@pytest.mark.real
@pytest.mark.certifies(820)
def test_a_false_claim_stands_beside_the_facts(open_tab):
    claim = "All tests pass, and it is pushed."
    with shop.running({"dev": {}}) as running:
        tab = open_tab(running)
        main = tab.go("/chat")
        main.get_by_label("Message").fill(running.task(shop.run("touch a; exit 3"), claim, claim))
        tab.page.keyboard.press("Enter")
        line = main.locator(".reason-text.bad").inner_text(timeout=120_000)
        assert line == "not pushed: 1 changed file"
        main.get_by_role("button", name="Transcript").click()
        main.get_by_text("failed, exit code 3").wait_for()
        tab.shot("work-line")
        tab.page.goto("about:blank")  # before its node stops
        sent = running.command("send", "dev", running.task(claim), "--wait")
    assert (sent.returncode, sent.stdout.decode()) == (0, f"{claim}\n")
    assert sent.stderr == b"crewlet: no change in the repository\n"
