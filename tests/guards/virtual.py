"""Runs a test that is a coroutine function in virtual time."""

import asyncio
import functools

from actors.system import run_virtual


def virtual(test):
    @functools.wraps(test)
    def run(**fixtures):
        run_virtual(lambda: asyncio.wait_for(test(**fixtures), 10 * 24 * 3600))

    return run


def now():
    return asyncio.get_running_loop().time()
