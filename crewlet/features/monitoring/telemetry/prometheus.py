"""Formats metrics for Prometheus. Imported at the first scrape."""

from collections.abc import Iterator, Mapping
from itertools import accumulate

from prometheus_client import CollectorRegistry, Metric, ProcessCollector, generate_latest
from prometheus_client.registry import Collector
from prometheus_client.utils import floatToGoString

from crewlet.features.monitoring.telemetry.instruments import ALL, Instrument
from crewlet.features.monitoring.telemetry.metrics import Histogram, Labels, Values

Histograms = Mapping[Instrument, Mapping[Labels, Histogram]]


def exposition(values: Values, histograms: Histograms) -> bytes:
    """Return the text format 0.0.4, with the process's own metrics.

    The registry is private: an embedding program's metrics stay out, and so do other nodes'."""
    registry = CollectorRegistry()
    registry.register(_Families(values, histograms))
    ProcessCollector(registry=registry)
    return generate_latest(registry)


class _Families(Collector):
    def __init__(self, values: Values, histograms: Histograms) -> None:
        self._values = values
        self._histograms = histograms

    def collect(self) -> Iterator[Metric]:
        for one in ALL:
            name = one.prometheus_name
            family = Metric(name.removesuffix("_total"), one.about, one.kind)
            for labels, value in self._values.get(one, {}).items():
                family.add_sample(name, _labels(one, labels), value)
            for labels, histogram in self._histograms.get(one, {}).items():
                named = _labels(one, labels)
                bounds = map(floatToGoString, (*one.bounds, float("inf")))
                for bound, count in zip(bounds, accumulate(histogram.counts), strict=True):
                    family.add_sample(f"{name}_bucket", {**named, "le": bound}, count)
                family.add_sample(f"{name}_count", named, sum(histogram.counts))
                family.add_sample(f"{name}_sum", named, histogram.sum)
            yield family


def _labels(instrument: Instrument, values: Labels) -> dict[str, str]:
    return {name.replace(".", "_"): value for name, value in instrument.attributes(values).items()}
