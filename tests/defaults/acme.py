"""A company from `crewlet init`: on a node in a thread or a process, or in virtual time."""

import contextlib
import subprocess
import sys

from actors.system import run_virtual
from crewlet.cli.app import run
from crewlet.testing import company
from tests.agents.workspaces.conftest import sh
from tests.features.landing.checks.embedded import EmbeddedShop
from tests.features.landing.checks.shop import Shop, make_repository
from tests.released.checkout import environment

KEY = "sk-ant-only-for-this-test"
CHECK = "[ ! -e left ] || [ ! -e right ]"


def init(folder, *options, code=None):
    """`code` is the folder of a release, whose `init` runs in place of today's."""
    make_repository(folder / "app", CHECK)
    (folder / "app/Makefile").write_text("test:\n\tsh check.sh\n")
    sh(folder / "app", "git add .; git commit -qm Test")
    words = ["init", "-y", "--repo", "app", "--person", "Ada", *options]
    with contextlib.chdir(folder):
        if code:
            command = [sys.executable, "-m", "crewlet", *words]
            subprocess.run(command, env=environment(code), check=True)
        else:
            assert run(words) == 0
    return folder / "company.yaml"


class AcmeProcess(Shop):
    def __init__(self, folder, vendor, code=None):
        super().__init__(folder, vendor, {})
        (folder / "company.yaml").unlink()
        init(folder, "--base-url", vendor.url, code=code)
        self.use(code)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()
        print(self.log.read_text()[-6000:])


class Acme(EmbeddedShop, AcmeProcess):
    pass


def played(story, folder, model, *options):
    """Run `story(co)` in virtual time, where the seats have no workspaces."""
    file = init(folder, *options)

    async def main():
        async with company(file, model=model) as co:
            await story(co)

    run_virtual(main)
