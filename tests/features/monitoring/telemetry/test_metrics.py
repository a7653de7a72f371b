"""The metrics of running nodes, as Prometheus and an OpenTelemetry reader get them."""

import asyncio
import json
import re
import shutil
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from crewlet import topics
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import AuxiliarySpend
from crewlet.events.phases import Round, Spend
from crewlet.features.monitoring.alarms import CODES
from crewlet.features.monitoring.telemetry import instruments
from crewlet.features.monitoring.telemetry.gauges import NodeMetrics
from crewlet.features.monitoring.telemetry.metrics import MAX_NAMES, Counts
from tests.features.monitoring.alarms.test_fleet import UNPLACEABLE
from tests.node.operated import COMPANY, Operated, on_nodes
from tests.node.test_visible_failures import UNTIL_DEAD_S, fails

ROOT = Path(__file__).parents[4]
GUIDE = ROOT / "docs/reference/telemetry.md"
WITH_PAGES = f"{COMPANY}space: eng\n"

GOOD = Round(model="m", ms=1500, input_tokens=1000, output_tokens=16, cost_usd=0.25)
BAD = Round(model="m", ms=10, error_kind="rate_limit")


def spent(*rounds):
    at = datetime(2030, 1, 31, tzinfo=UTC)
    known = {"turn_id": "t", "agent_role": "dev", "purpose": "p", "summary": "", "duration_s": 1}
    body = AuxiliarySpend(started_at=at, rounds=rounds, spend=Spend.of(rounds), **known)
    return Event.new(types.AUXILIARY_SPEND, at=at, trace=Trace.root(), body=body)


async def scrape(*nodes: Operated):
    texts = [
        (await one.node.parts.features.get(NodeMetrics).exposition()).decode() for one in nodes
    ]
    families = (family for text in texts for family in text_string_to_metric_families(text))
    return [sample for family in families for sample in family.samples]


def total(samples, name, **labels):
    found = [one for one in samples if one.name == name and labels.items() <= one.labels.items()]
    assert found, (name, labels)
    return sum(one.value for one in found)


async def use_everything(one: Operated):
    await one.one("send", handle="dev", text="hi")
    await one.node.queue.record(spent(GOOD, BAD))
    one.node.edge.refusals.add("github", 401, "bad_signature", "wrong signature")
    await asyncio.sleep(20)


async def use_the_pages(one: Operated):
    await one.one("state.write", verb="page.new", args={"space": "eng", "title": "a", "body": "b"})
    await one.one("state.read", verb="page.ls")


@pytest.mark.certifies(471)
def test_turns_messages_and_tokens_are_counted_without_naming_a_seat():
    async def turn(_):
        await asyncio.sleep(3)
        return "done"

    async def test(one: Operated) -> None:
        await use_everything(one)
        found = await scrape(one)
        inbox = {"messaging_destination_template": "crewlet.agent.{handle}.inbox"}
        assert total(found, "messaging_client_sent_messages_total", **inbox) == 1
        assert total(found, "messaging_client_consumed_messages_total", **inbox) == 1
        assert total(found, "crewlet_turns_total", outcome="ack") == 1
        buckets = "messaging_process_duration_seconds_bucket"
        assert [total(found, buckets, le=le) for le in ("2.5", "5.0", "+Inf")] == [0, 1, 1]
        assert total(found, "gen_ai_client_token_usage_sum", gen_ai_token_type="input") == 1000
        assert total(found, "gen_ai_client_token_usage_bucket", le="16.0") == 1
        requests = "gen_ai_client_operation_duration_seconds_count"
        assert (total(found, requests), total(found, requests, error_type="rate_limit")) == (2, 1)
        assert total(found, "crewlet_cost_usd_total") == 0.25
        assert total(found, "crewlet_webhooks_refused_total", source="github") == 1
        assert not any(re.search(r"\bdev\b", str(sample.labels)) for sample in found)

    on_nodes(test, turn=turn)


@pytest.mark.certifies(471)
@pytest.mark.field("G3")
def test_a_sum_over_nodes_counts_everything_once_also_after_a_node_has_left():
    async def check(*nodes: Operated) -> None:
        found = await scrape(*nodes)
        assert total(found, "crewlet_seats") == 3
        assert total(found, "crewlet_seats", state="unplaceable") == 1
        assert total(found, "crewlet_seats", state="paused") == 1
        assert total(found, "crewlet_mail_waiting") == 3
        assert total(found, "crewlet_dead_letters") == 1
        assert total(found, "crewlet_alarm", code="dead_letters") == 1
        assert total(found, "crewlet_alarm") == 2
        oldest = [one.value for one in found if one.name == "crewlet_mail_oldest_seconds"]
        assert UNTIL_DEAD_S <= max(oldest) < UNTIL_DEAD_S + 90

    async def test(one: Operated, two: Operated, three: Operated) -> None:
        await one.ask("seat.pause", handle="ops")
        await asyncio.sleep(1)
        for handle in ("dev", "ops", "ops", "gpu"):
            await one.one("send", handle=handle, text="hi")
        await asyncio.sleep(UNTIL_DEAD_S)
        await check(one, two, three)
        await one.node.stop()
        await asyncio.sleep(30)
        await check(two, three)

    on_nodes(test, "n1", "n2", "n3", turn=fails, company=UNPLACEABLE)


def test_a_handler_that_invents_model_names_cannot_add_series_without_end():
    counts = Counts()
    rounds = [Round(model=f"m{n}", cost_usd=1.0) for n in range(500)]
    counts.on_publish(topics.event(types.AUXILIARY_SPEND), spent(*rounds))
    cost = counts.counters[instruments.COST]
    assert (len(cost), sum(cost.values())) == (MAX_NAMES + 1, 500)


def test_a_meter_gets_the_same_metrics_also_from_a_second_node_of_the_process(monkeypatch):
    from opentelemetry.sdk.metrics import MeterProvider
    from opentelemetry.sdk.metrics.export import InMemoryMetricReader

    reader = InMemoryMetricReader()
    provider = MeterProvider([reader], shutdown_on_exit=False)
    monkeypatch.setattr(
        "crewlet.features.monitoring.telemetry.feature._global_meter_provider", lambda: provider
    )

    def read():
        (resource,) = reader.get_metrics_data().resource_metrics
        metrics = (metric for scope in resource.scope_metrics for metric in scope.metrics)
        return {metric.name: metric.data.data_points for metric in metrics}

    async def test(one: Operated, two: Operated) -> None:
        await use_the_pages(one)
        await use_everything(one)
        points = read()
        assert set(points) >= {each.name for each in instruments.ALL}
        assert sum(point.value for point in points["crewlet.seats"]) == 2
        assert sum(point.sum for point in points["gen_ai.client.token.usage"]) == 1016
        (turns,) = points["messaging.process.duration"]
        assert turns.explicit_bounds == instruments.TURN_DURATION.bounds

    on_nodes(test, "n1", "n2", company=WITH_PAGES)
    after = read()
    assert sum(point.value for point in after["crewlet.turns"]) == 1
    assert "crewlet.seats" not in after


def queries():
    board = json.loads((ROOT / "grafana/crewlet.json").read_text())
    (group,) = yaml.safe_load((ROOT / "grafana/alerts.yml").read_text())["groups"]
    targets = [target for panel in board["panels"] for target in panel["targets"]]
    return [one["expr"] for one in (*targets, *group["rules"])]


def test_the_dashboard_and_the_alerts_name_metrics_labels_and_values_that_exist():
    async def test(one: Operated) -> None:
        await use_the_pages(one)
        await use_everything(one)
        samples = await scrape(one)
        for query in queries():
            bare = re.sub(r"\{.*?\}|\[.*?\]|by \(.*?\)", "", query)
            names = set(re.findall(r"\b[a-z_]+\b(?!\s*\()", bare)) - {"up"}
            assert names or query.startswith("up")
            assert names <= {sample.name for sample in samples}, query
            pairs = {pair for s in samples if s.name in names for pair in s.labels.items()}
            matched = re.findall(r'(\w+)(?:=~|!~|!=|=)"(.*?)"', query)
            grouped = re.findall(r"\w+", " ".join(re.findall(r"by \((.*?)\)", query)))
            assert {*grouped, *dict(matched)} - {"job"} <= set(dict(pairs)), query
            for label, values in matched:
                if label != "job" and values:
                    assert {(label, value) for value in values.split("|")} <= pairs, query

    on_nodes(test, company=WITH_PAGES)


def test_the_dashboard_shows_every_metric_of_the_state_logs():
    shown = set(re.findall(r"crewlet_log_\w+", " ".join(queries())))
    assert shown == {one.prometheus_name for one in instruments.ALL if ".log." in one.name}


def test_the_guide_lists_every_metric_and_alarm():
    listed = set(re.findall(r"^\| `([a-z_]+)` \|", GUIDE.read_text(), re.MULTILINE))
    assert listed >= {*CODES, *(one.prometheus_name for one in instruments.ALL)}


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("promtool"), reason="needs promtool on the PATH")
def test_promtool_accepts_the_alerts_the_queries_and_a_scrape(tmp_path):
    async def test(one: Operated) -> None:
        await use_everything(one)
        (tmp_path / "scrape").write_bytes(
            await one.node.parts.features.get(NodeMetrics).exposition()
        )

    on_nodes(test)
    exprs = [re.sub(r"\$__\w+", "5m", query) for query in queries()]
    rules = [{"record": f"q:{n}", "expr": expr} for n, expr in enumerate(exprs)]
    (tmp_path / "queries.yml").write_text(json.dumps({"groups": [{"name": "q", "rules": rules}]}))
    files = [ROOT / "grafana/alerts.yml", tmp_path / "queries.yml"]
    subprocess.run(["promtool", "check", "rules", *files], check=True)
    scraped = (tmp_path / "scrape").read_bytes()
    subprocess.run(["promtool", "check", "metrics"], input=scraped, check=True)
