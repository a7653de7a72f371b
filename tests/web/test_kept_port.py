"""A link to an artifact outlasts a restart, also on a port that the node has chosen."""

import httpx2
import pytest

from tests.web.dashboard import site

pytestmark = pytest.mark.real


@pytest.mark.certifies(4201)
def test_a_shared_link_outlasts_a_restart(tmp_path):
    (tmp_path / "plan.txt").write_text("The plan")
    with site.running(f"{site.QUIET}artifacts: true\n", "artifacts: {port: 0}\n") as node:
        id = node.cli("artifact", "publish", str(tmp_path / "plan.txt"))["id"]
        url = node.cli("artifact", "share", id)["url"]
        node.stop()
        node.start()
        assert httpx2.get(f"{url}/plan.txt", trust_env=False).text == "The plan"
