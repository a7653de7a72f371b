"""Shortens the waits for a forge in a node that starts with this folder on its PYTHONPATH."""

import os
import sys
from datetime import timedelta

if "up" in sys.orig_argv:
    from crewlet.features.landing.checks.machine import pull_rules, snapshot_rules
    from crewlet.features.landing.forge import ages
    from crewlet.features.landing.forge.vendors import times
    from crewlet.features.landing.polling import poller

    poller.OVERLAP_S = float(os.environ.get("FORGE_OVERLAP_S", poller.OVERLAP_S))
    times.READ_S = float(os.environ.get("FORGE_READ_S", "2"))
    times.MIN_READ_GAP_S = 0.5
    times.SEARCH_AFTER_S = 4
    snapshot_rules.MIN_GREEN_TIME = timedelta(seconds=1)
    snapshot_rules.CI_START_TIMEOUT = timedelta(
        seconds=float(os.environ.get("FORGE_SILENT_S", "900"))
    )
    pull_rules.PUSH_DISPLAYED_WITHIN = timedelta(
        seconds=float(os.environ.get("FORGE_SHOWN_S", "300"))
    )

    if month_s := float(os.environ.get("FORGE_MONTH_S", "0")):
        poller.OVERLAP_S = month_s / 10
        ages.MONTH = timedelta(seconds=month_s * 28 / 30)
        ages.DAY = timedelta(seconds=month_s / 30)
