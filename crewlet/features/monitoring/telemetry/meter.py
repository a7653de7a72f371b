"""Offers the metrics to an OpenTelemetry meter."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final
from weakref import WeakKeyDictionary

from opentelemetry.metrics import CallbackOptions, Histogram, Meter, Observation

from crewlet.features.monitoring.telemetry.instruments import ALL, Instrument
from crewlet.features.monitoring.telemetry.metrics import Labels, Values

NODE: Final = "crewlet.node"
"""The attribute that tells apart the nodes that share an embedding program's meter."""

type Sources = dict[str, Callable[[], Values]]
"""For each node id, the function that returns the node's counters and gauges."""

_known: WeakKeyDictionary[Meter, tuple[Sources, dict[Instrument, Histogram]]] = WeakKeyDictionary()
"""The instruments that were created on each meter.

A meter ignores the callbacks of an instrument that it already has. So several nodes in one process
must share the instruments of the first, and add themselves to its `Sources`.
"""


def connect(
    meter: Meter, node: str, read: Callable[[], Values]
) -> Callable[[Instrument, Labels, float], None]:
    """Have the meter poll a node's counters and gauges. Return a recorder for histograms.

    `read` is called in the exporter's thread. It replaces that of an earlier node with the same id.
    """
    if meter not in _known:
        _known[meter] = _instruments(meter)
    sources, histograms = _known[meter]
    sources[node] = read

    def record(instrument: Instrument, labels: Labels, value: float) -> None:
        histograms[instrument].record(value, {**instrument.attributes(labels), NODE: node})

    return record


def _instruments(meter: Meter) -> tuple[Sources, dict[Instrument, Histogram]]:
    sources: Sources = {}
    histograms = {}
    for one in ALL:
        callbacks = [partial(_observe, sources, one)]
        if one.kind == "counter":
            meter.create_observable_counter(one.name, callbacks, one.unit, one.about)
        elif one.kind == "gauge":
            meter.create_observable_gauge(one.name, callbacks, one.unit, one.about)
        else:
            histograms[one] = meter.create_histogram(
                one.name, one.unit, one.about, explicit_bucket_boundaries_advisory=one.bounds
            )
    return sources, histograms


def _observe(sources: Sources, one: Instrument, _: CallbackOptions) -> Iterator[Observation]:
    for node, read in sources.copy().items():
        for labels, value in read().get(one, {}).items():
            yield Observation(value, {**one.attributes(labels), NODE: node})
