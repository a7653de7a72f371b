"""A seat's first item downloads its packages once."""

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.shop import running, work

pytestmark = [pytest.mark.real, needs_bwrap]

PACKAGE = "$XDG_CACHE_HOME/package"
DOWNLOAD = f"[ -e {PACKAGE} ] || head -c 16 /dev/urandom > {PACKAGE}"


def test_the_turn_gets_a_copy_of_the_download_that_its_check_gets():
    keys = {"setup": DOWNLOAD, "check": f"cmp seen {PACKAGE}", "merge": "auto"}
    with running({"dev": keys}) as shop:
        key = shop.file("dev", *work(f"cp {PACKAGE} seen; echo planted > {PACKAGE}"))
        assert shop.after(key)["state"] == "done"
