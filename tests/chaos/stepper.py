"""A handler of five steps, each of which pays into a SQLite ledger that all nodes share.

It is copied beside the company file and imported there, so it imports nothing from the tests.
`calls` has each call of a step's function, and `seen` each value that `step` has returned.
"""

import os
import sqlite3
import time
from contextlib import closing
from functools import partial
from pathlib import Path

NAMES = ("find", "reserve", "pay", "ship", "mail")
TABLES = """
PRAGMA journal_mode = WAL;
CREATE TABLE calls (task, name, key, process, at);
CREATE TABLE seen (task, name, value, at);
CREATE TABLE payments (key PRIMARY KEY, task, name);
"""


def work(turn):
    (task,) = turn.task_ids
    with closing(sqlite3.connect(Path(__file__).with_name("ledger.db"), timeout=60)) as ledger:
        ledger.execute("PRAGMA synchronous = OFF")  # only processes are killed
        for name in NAMES:
            value = turn.step_blocking(name, partial(_pay, ledger, task, name))
            with ledger:
                ledger.execute(
                    "INSERT INTO seen VALUES (?, ?, ?, ?)", (task, name, value, time.monotonic())
                )
    return task


def _pay(ledger, task, name, key):
    call = (task, name, key, os.environ["CHAOS_INCARNATION"], time.monotonic())
    with ledger:
        number = ledger.execute("INSERT INTO calls VALUES (?, ?, ?, ?, ?)", call).lastrowid
        ledger.execute("INSERT OR IGNORE INTO payments VALUES (?, ?, ?)", (key, task, name))
    time.sleep(0.1)  # the bank's reply is on its way
    return number
