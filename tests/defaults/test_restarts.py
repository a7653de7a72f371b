"""A crash loses no message and repeats no write, and an upgrade keeps the data and the files."""

import asyncio
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import patch

import pytest

from crewlet import Node
from crewlet.agents.calls import execution
from crewlet.broker.server import files
from crewlet.company import load_company
from crewlet.errors import StoreUnavailable
from crewlet.testing import ScriptedModel, Step
from tests.agents.workspaces.conftest import needs_bwrap
from tests.defaults.acme import AcmeProcess, init, played
from tests.features.landing.checks.shop import call, make_repository, work
from tests.released.checkout import (
    LAST_RELEASE,
    WITH_ALL_NAMES,
    WITH_MIGRATION,
    WITH_REFLECTIONS,
    checkout,
)

pytestmark = [pytest.mark.real, pytest.mark.certifies(1651)]


@pytest.mark.quick
def test_tasks_that_are_sent_at_once_are_synced_and_outlast_the_node(folder, vendor):
    async def story(file):
        async with Node(file, data=folder / "data", web=False) as node:
            await node.drain()
            await asyncio.gather(*(node.send("lead", name, id=name) for name in names))
        async with Node(file, data=folder / "data", web=False) as node:
            return await asyncio.gather(*(node.answer("lead", name) for name in names))

    names = ["job-1", "job-2", "job-3"]
    vendor.script = [lambda asked: re.findall(r"job-\d|lost", asked.messages[-1]["text"])[-1]]
    with patch.object(files, "write_config", wraps=files.write_config) as written:
        assert asyncio.run(story(init(folder, "--base-url", vendor.url))) == names
    # Not even a kill would show a missing sync, because the system's cache outlasts it.
    assert "sync_interval: always" in written.call_args.args[1]


@pytest.mark.quick
@pytest.mark.certifies(313)
def test_turns_that_are_cut_after_a_write_do_not_repeat_it(folder, monkeypatch):
    def reached(step):
        if step in cuts:
            cuts.remove(step)
            raise StoreUnavailable(step)

    def file_once(asked):
        new = {"title": f"By {asked.seat}", "assignee": "ada"}
        return "Filed." if asked.results else Step("work_create", new)

    async def story(co):
        await asyncio.gather(*(co.request(handle, "File an item") for handle in ("dev", "lead")))
        assert cuts == []
        titles = [one["title"] for one in (await co.work.list())["items"]]
        assert sorted(titles) == ["By dev", "By lead"]

    cuts = ["after_write_called", "after_write_recorded"]
    monkeypatch.setattr(execution, "reached", reached)
    played(story, folder, ScriptedModel(file_once))


@pytest.mark.quick
def test_the_file_that_a_release_wrote_keeps_its_guards(folder):
    make_repository(folder / "app", "true")
    company = load_company(Path(shutil.copy(Path(__file__).with_name("company-0.5.yaml"), folder)))
    spec = company.workspaces["dev"]
    assert (spec.sandbox, spec.network, spec.read) == ("required", ("registries",), ())
    assert (spec.check, spec.merge, spec.limits_pushes) == ("make test", "ask", True)
    ((limit,),) = (budget.limits for budget in company.budgets)
    assert (limit.period, limit.measure, limit.ceiling) == ("day", "USD", 5_000_000)


@pytest.mark.certifies(42, 313)
def test_each_accepted_task_files_one_item_through_a_crash(folder, vendor):
    def crash(_):
        acme.wait(lambda: sent)
        acme.process.kill()
        return "Too late."

    def file_once(asked):
        """Like a model, it knows only what its conversation shows."""
        if "ENG-" not in asked.messages[-1]["text"]:
            return call("work_create", title="Filed", assignee="ada")
        return crashes.pop()(asked) if crashes else "Filed."

    def send(number):
        return acme.call("send", handle="lead", text="File an item", id=str(number))[0]

    sent, crashes = [], [crash]
    with AcmeProcess(folder, vendor) as acme, ThreadPoolExecutor() as pool:
        vendor.script = [file_once]
        sent += list(pool.map(send, range(4)))
        acme.wait(acme.process.poll)

        acme.restart()

        for one in sent:
            rows = acme.call("answer", event_id=one["event_id"], timeout_s=55)
            assert rows[-1]["answer"] == "Filed."
        assert len(acme.call("state.read", verb="work.ls", args={})[0]["items"]) == len(sent)


@needs_bwrap
@pytest.mark.parametrize(
    "release", [WITH_REFLECTIONS, WITH_ALL_NAMES, WITH_MIGRATION, LAST_RELEASE]
)
def test_a_company_of_the_last_release_goes_on(folder, vendor, tmp_path, release):
    with AcmeProcess(folder, vendor, checkout(tmp_path, release)) as acme:
        note = call("page_write", title="Notes", body="Größe: 0")
        key = acme.file("dev", note, *work("touch left"))
        acme.landing(key, "waiting")
        acme.after(key)
        (before,) = acme.call("budget.ls")

        acme.use(None)
        acme.restart()

        (after,) = acme.call("budget.ls")
        assert after["spent"] >= before["spent"] > 0 or after["window"] != before["window"]
        (page,) = acme.call("state.read", verb="page.show", args={"page": "docs/Notes"})
        assert page["body"] == "Größe: 0"
        acme.say(key, "yes")
        acme.reaches(key, "done")
        assert acme.has("app", "left")
