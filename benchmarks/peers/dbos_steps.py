"""The workflows of `step_apps` for DBOS, as coroutines and as plain functions."""

from typing import Any

from dbos import DBOS

from benchmarks.peers.step_apps import receipt


@DBOS.step()
async def pay(number: int) -> dict[str, Any]:
    return receipt(number)


@DBOS.workflow(name="steps")
async def work(steps: int) -> None:
    for number in range(steps):
        await pay(number)


@DBOS.step()
def pay_in_thread(number: int) -> dict[str, Any]:
    return receipt(number)


@DBOS.workflow()
def work_in_thread(steps: int) -> None:
    for number in range(steps):
        pay_in_thread(number)
