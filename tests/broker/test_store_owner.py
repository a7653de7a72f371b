"""Which server may open which store, and the hint that starts its node."""

import pytest
from structlog.testing import capture_logs

from crewlet.broker.server import store_owner
from crewlet.broker.server.store_owner import OWNER_FILE, StoreOwner
from crewlet.broker.settings import ClusterMember, ClusterSettings
from crewlet.cli.common.node_client import not_running
from crewlet.common import last_start
from crewlet.errors import BrokerRefused

pytestmark = pytest.mark.certifies(1610, 1611)

ONE = StoreOwner("n1", "acme")


@pytest.fixture
def store(tmp_path):
    """A member's store as an older release leaves it."""
    for folder in ("$G/streams/CREWLET_AGENT", "$SYS/_js_"):
        (tmp_path / "stream" / "jetstream" / folder).mkdir(parents=True)
    return tmp_path / "stream"


def test_a_marked_store_opens_only_as_its_member(store):
    store_owner.check_member(store, ONE)
    store_owner.write(store, ONE)
    store_owner.check_member(store, ONE)
    with pytest.raises(BrokerRefused, match="--node"):
        store_owner.check_alone(store)
    for other in (StoreOwner("n2", "acme"), StoreOwner("n1", "staging")):
        with pytest.raises(BrokerRefused, match="belongs to n1 in the cluster acme"):
            store_owner.check_member(store, other)


def test_the_only_member_of_a_cluster_runs_alone():
    assert store_owner.owner_of(ClusterMember("n1", ClusterSettings(peers=("a:1",)), "")) is None


def test_a_name_can_be_corrected_until_the_store_has_streams(tmp_path):
    store_owner.write(tmp_path, StoreOwner("n1", "amce"))
    store_owner.check_member(tmp_path, ONE)
    with pytest.raises(BrokerRefused):
        store_owner.check_alone(tmp_path)


@pytest.mark.parametrize("content", [b"", b"\0" * 9, b"[]", b'{"node": "\xff"}', b'{"node": 1}'])
def test_a_damaged_mark_still_says_that_the_store_is_a_members(store, content):
    (store / OWNER_FILE).write_bytes(content)
    store_owner.check_member(store, ONE)
    with pytest.raises(BrokerRefused):
        store_owner.check_alone(store)


def test_an_unmarked_store_runs_alone_with_a_warning_and_then_cannot_join(store):
    for _ in range(2):
        store_owner.check_alone(store)
        with capture_logs() as lines:
            store_owner.note_alone(store)
        assert [line["event"] for line in lines] == ["broker_member_runs_alone"]
    with pytest.raises(BrokerRefused, match="without its cluster"):
        store_owner.check_member(store, ONE)


def test_the_hint_for_a_stopped_node_has_its_node_file(store):
    data = store.parent
    assert f"`crewlet up --node NODE.yaml --data {data}`" in not_running(data)
    last_start.remember(data, ["/a b/c.yaml", "--node", "/n.yaml"])
    assert f"`crewlet up '/a b/c.yaml' --node /n.yaml --data {data}`" in not_running(data)
    last_start.remember(data, [])
    assert f"`crewlet up --data {data}`" in not_running(data)
