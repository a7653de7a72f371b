"""A colleague that has asked for work reads the node's line too."""

import pytest

from tests.features.landing.checks import shop


@pytest.mark.real
@pytest.mark.certifies(820)
def test_a_model_that_has_asked_reads_the_line_above_the_answer():
    with shop.running({"dev": {}, "lead": {"repo": "none"}}) as running:
        fix = running.task("I have pushed it.")
        asks = running.task(shop.call("a2a_ask", handle="dev", brief=fix))
        running.call("send", handle="lead", text=asks)
        heard = running.wait(lambda: [one for one in running.requests[asks] if "pushed it." in one])
    assert "`no change in the repository`\n\nI have pushed it." in heard[0]
