"""The work of a chat that a person has refused."""

import shutil

from tests.features.landing.checks.shop import finished, running
from tests.released.checkout import WITH_ALL_NAMES, checkout

ASKS = {"check": "sh check.sh", "merge": "ask", "sandbox": "off"}


def write(folder, cleanup):
    with running({"dev": ASKS}, code=checkout(folder / "code", WITH_ALL_NAMES)) as shop:
        shop.call("send", handle="dev", text=shop.task(*finished("touch a")), conversation="prices")
        (request,) = shop.wait(lambda: [r for r in shop.call("todo") if r["kind"] == "approval"])
        shop.text("refuse", request["id"])
        shop.wait(lambda: request["id"] not in [row["id"] for row in shop.call("todo")])
        shop.stop()
        return shutil.copytree(shop.data, folder / "data", symlinks=True)
