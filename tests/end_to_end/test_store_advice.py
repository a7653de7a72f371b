"""Follows the advice to move, replace or empty a store. test_fleet_slips.py has that to members."""

# ruff: noqa: F811 - an imported fixture

import shutil
import subprocess

import pytest

from tests.end_to_end.example_fleet import ALL, fleet  # noqa: F401

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(600)]
pytestmark += [pytest.mark.certifies(1670)]

ONE = "single"


def test_the_advised_way_from_one_node_to_a_fleet(fleet):
    fleet.fill([ONE])
    fleet.stop(ONE)
    advice = fleet.refusal(ONE, "--node", fleet.file(1))
    assert "store_dir" not in advice and "fleet.md#from-one-node-to-a-fleet" in advice
    fleet.start(ONE)
    fleet.follow_the_guide("From one node to a fleet")
    fleet.check_whole(2)
    assert fleet.nodes[1].call("alarms") == []


def test_an_archive_a_new_id_and_replaced_copies_lose_nothing(fleet):
    data = fleet.data(ONE)

    def unpack_an_archive():
        subprocess.run(["tar", "-czf", "all.tar.gz", "-C", data, "."], cwd=fleet.folder, check=True)
        shutil.rmtree(data)
        data.mkdir(mode=0o700)
        subprocess.run(["tar", "-xzf", "../all.tar.gz"], cwd=data, check=True)

    fleet.fill([ONE])
    fleet.cli("backup", "last", "--data", data)
    for follow in (
        unpack_an_archive,
        lambda: fleet.cli("restore", "last", "--replace", "--data", data),
        lambda: (data / "state").rename(fleet.folder / "state"),
        lambda: (data / "record").rename(fleet.folder / "record"),
        lambda: fleet.file(ONE).write_text("node: {id: other}"),
    ):
        fleet.stop(ONE)
        follow()
        fleet.start(ONE)
        assert "the item" in fleet.cli("work", "ls", "--data", data)
    fleet.cli("retention", "evict", "node-0", "--data", data)
    fleet.check_whole(ONE)


def test_a_held_store_and_a_refused_restore_say_what_their_ways_lose(fleet):
    disk = fleet.folder / "disk"
    fleet.file(ONE).write_text(f"stream: {{store_dir: '{disk}'}}")
    up = ("up", "--port", 0, "--node", fleet.file(ONE), "--data")
    fleet.fill([ONE])
    for folder in ("second", "company.yaml/data"):
        assert "none of this one's data" in fleet.cli(*up, folder, code=3)
    fleet.cli("backup", "last", "--data", ONE)
    fleet.stop(ONE)
    for lost in (disk, fleet.data(ONE)):
        shutil.rmtree(lost)
    fleet.launch("new-1", fleet.file(ONE)).wait_until_up(120)  # fills a new broker
    fleet.stop("new-1")
    fleet.cli("restore", "last", "--data", ONE)
    assert "To lose all that the broker holds" in fleet.cli(*up, ONE, code=3)
    shutil.rmtree(disk)
    fleet.start(ONE)
    fleet.check_whole(ONE)


def test_a_refused_restore_is_given_up_and_the_brokers_data_remains(fleet):
    fleet.start(ONE)
    fleet.cli("work", "new", "an older item", "--data", ONE)
    fleet.cli("backup", "last", "--data", ONE)
    fleet.stop(ONE)
    shutil.rmtree(fleet.data(ONE))
    fleet.file(ONE).write_text(f"stream: {{store_dir: '{fleet.folder / 'disk'}'}}")
    fleet.fill([ONE])
    fleet.stop(ONE)
    shutil.rmtree(fleet.data(ONE))
    fleet.cli("restore", "last", "--data", ONE)
    advice = fleet.cli("up", "--port", 0, "--node", fleet.file(ONE), "--data", ONE, code=3)
    assert "single/restore and the folder `state`" in advice
    for name in ("restore", "state"):
        (fleet.data(ONE) / name).rename(fleet.folder / name)
    fleet.start(ONE)
    fleet.check_whole(ONE)


def test_members_that_have_all_run_alone_join_again(fleet):
    fleet.fill()
    fleet.kill(*ALL)
    for n in ALL:
        mark = fleet.data(n) / "stream" / "member.json"
        mark.unlink()  # as an older release leaves the store
        fleet.launch(n, fleet.file(ONE)).wait_until_up(120)
        fleet.stop(n)
        assert "delete the member.json of each" in fleet.refusal(n, "--node", fleet.file(n))
        mark.unlink()
    fleet.start(*ALL)
    fleet.check_whole(1)
