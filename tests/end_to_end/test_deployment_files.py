"""The Kubernetes manifest and the systemd steps agree with the product."""

from pathlib import Path

import pytest
import yaml

from crewlet.broker.factory import CLUSTER_WAIT_S
from crewlet.company import load_node_settings
from tests.broker.cluster import SECRET

ROOT = Path(__file__).parents[2]


def test_the_manifest_fits_its_node_file(tmp_path: Path) -> None:
    documents = yaml.safe_load_all((ROOT / "examples" / "kubernetes.yaml").read_text())
    by_kind = {document["kind"]: document for document in documents}
    (file := tmp_path / "node.yaml").write_text(by_kind["ConfigMap"]["data"]["node.yaml"])
    env = {"CREWLET_NODE_ID": "crewlet-0", "CREWLET_CLUSTER_SECRET": SECRET}
    settings = load_node_settings(file, env=env)
    name, spec = by_kind["StatefulSet"]["metadata"]["name"], by_kind["StatefulSet"]["spec"]
    pod = spec["template"]["spec"]
    (container,) = pod["containers"]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    assert ports == {"http": settings.api.port, "cluster": settings.stream.cluster.port}
    hosts = [f"{name}-{number}.{spec['serviceName']}" for number in range(spec["replicas"])]
    assert settings.stream.cluster.peers == tuple(f"{host}:{ports['cluster']}" for host in hosts)
    assert pod["terminationGracePeriodSeconds"] >= settings.drain_timeout_s + 10
    startup = container["startupProbe"]
    assert startup["periodSeconds"] * startup["failureThreshold"] > CLUSTER_WAIT_S


@pytest.mark.field("A17.13")
def test_the_steps_for_the_unit_create_its_user_and_install_from_a_checkout() -> None:
    unit = (ROOT / "examples" / "crewlet.service").read_text()
    guide = (ROOT / "docs" / "guide" / "deploying.md").read_text()
    assert "pip install crewlet" not in unit + guide and "Documentation=" not in unit
    assert "useradd --system" in guide and "pip install -c constraints.txt ." in guide
