"""A person sees what a turn does between the requests of its model."""

import pytest

from tests.features.landing.checks.shop import running, work


@pytest.mark.real
@pytest.mark.certifies(1596)
def test_why_and_the_terminal_name_a_long_setup(tmp_path):
    setup = f"until [ -e {tmp_path}/go ]; do sleep 0.1; done"
    said = "runs `workspace.setup`"
    with running({"dev": {"setup": setup, "sandbox": "off"}}) as shop:
        later = []
        command, *_ = work("true")
        key = shop.file(
            "dev", command, lambda key: later.append(shop.why("dev")["working"]) or "Done."
        )
        shop.wait(lambda: said in shop.why("dev").get("working", ""), 60)
        shop.wait(lambda: f"on {key}: it {said}" in shop.log.read_text())
        (tmp_path / "go").touch()
        shop.after(key)
        assert "; it " not in later[0]
        assert shop.log.read_text().count(said) == 1
