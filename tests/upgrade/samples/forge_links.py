"""The links, the wordings and the cursor of an open pull request, and of a dropped item."""

import shutil
import time

from crewlet.features.landing.polling.deliveries import AT_ONCE_S
from tests.features.landing.forge.rig import on_github
from tests.features.landing.forge.team import working
from tests.released.checkout import WITH_ALL_NAMES, checkout
from tests.stories.test_latest_word import opened
from tests.upgrade.test_latest_formats import hurried


def prepare(team):
    """Return the open work, and the key and the issue of the dropped item."""
    forge = team.forge
    key, issue, pull, head = opened(team)
    forge.comment("ada", pull, "Thanks!")
    team.wait(lambda: "Thanks!" in team.comments(key))

    other = forge.open_issue("ada", "Other")
    forge.comment("ada", other, "In the description")
    time.sleep(2 * AT_ONCE_S)  # a reopening quotes a post that may be no older than the item
    team.plans["ENG-2"] = ["Later."]
    forge.label("ada", other, "crewlet")
    team.wait(lambda: "ENG-2" in team.filed())
    forge.edit_issue("ada", other, state="closed")
    team.until_state("ENG-2", "dropped")
    time.sleep(2 * AT_ONCE_S)  # a post that 0.10.0 has read at the filing counts as quoted there
    forge.comment("ada", other, "While it was closed")
    team.after_polls()
    return (key, issue, pull, head), ("ENG-2", other)


def write(folder, cleanup):
    code = checkout(folder / "code", WITH_ALL_NAMES)
    with on_github(folder) as forge, working(forge, env=hurried(code)) as team:
        prepare(team)
        team.stop()
        return shutil.copytree(team.data, folder / "data", symlinks=True)
