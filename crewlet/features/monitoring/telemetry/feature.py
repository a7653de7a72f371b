"""Chooses the OpenTelemetry providers of a node, and flushes them when the node stops.

If a program that embeds the node has set a global provider, that one is used. Otherwise the
`OTEL_*` variables may switch on a private one. The node never sets or stops the global provider.
"""

import asyncio
import os
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

import structlog
from opentelemetry import trace as otel

from crewlet.common.extras import extra_command
from crewlet.events.trace import root_samplers
from crewlet.features.monitoring.alarms.feature import NodeAlarms
from crewlet.features.monitoring.telemetry.gauges import NodeMetrics
from crewlet.features.monitoring.telemetry.tracing import SCOPE, Tracing
from crewlet.features.monitoring.telemetry.variables import Signal, captures_content, export_of
from crewlet.framework.feature import Host, Parts

if TYPE_CHECKING:
    from opentelemetry.metrics import Meter


FLUSH_S: Final = 1.5
"""How long a stop waits for the collector."""

POLL_S: Final = 0.01

log = structlog.get_logger(__name__)


async def setup(host: Host) -> Parts:
    telemetry = Telemetry(host)
    tracing = telemetry.tracing
    metrics = NodeMetrics(host, telemetry.meter, host.use(NodeAlarms))
    return Parts(
        listeners=(*([tracing.on_publish] if tracing else []), metrics.counts.on_publish),
        follow=(metrics.counts.follow,),
        running=(metrics.running,),
        provides=(telemetry, metrics),
        tracing=tracing,
        scrape=metrics.exposition,
    )


class Telemetry:
    """The node's tracing and meter. Each is None if nothing receives its data."""

    def __init__(self, host: Host) -> None:
        self.tracing: Tracing | None = None
        self.meter: Meter | None = None
        self._host = host
        self._shutdowns: list[Callable[[], object]] = []
        host.closers.push_async_callback(self._flush)
        if (
            tracers := _if_set_by_program(otel.get_tracer_provider())
            or self._build_provider("traces")
        ) is not None:
            self.tracing = Tracing(tracers, host.clock, content=captures_content(os.environ))
            root_samplers.append(self.tracing.samples)
            host.closers.callback(root_samplers.remove, self.tracing.samples)
        if (
            meters := _if_set_by_program(_global_meter_provider())
            or self._build_provider("metrics")
        ) is not None:
            self.meter = meters.get_meter(SCOPE)

    @property
    def tracer(self) -> otel.Tracer | None:
        return None if self.tracing is None else self.tracing.tracer

    def _build_provider(self, signal: Signal) -> Any:
        """Build the OTLP provider of a signal; None if it is not asked for or cannot be built."""
        export = export_of(signal, os.environ)
        problem = export.problem
        if export.enabled:
            try:
                from crewlet.features.monitoring.telemetry import otlp

                build = otlp.tracer_provider if signal == "traces" else otlp.meter_provider
                provider = build(otlp.resource_of(self._host.node_id, self._host.company().name))
            except ImportError:
                problem = f"OTLP export needs the extra: {extra_command('otel')}"
            except Exception as error:  # the company works without its telemetry
                problem = f"check the OTEL_* variables: {error}"
            else:
                self._shutdowns.append(provider.shutdown)
                log.info("otlp_export_started", signal=signal)
                return provider
        if problem:
            log.warning("otlp_export_off", signal=signal, reason=problem)
        return None

    async def _flush(self) -> None:
        """Shut the private providers down, and wait at most FLUSH_S for their last export.

        The SDK retries an export for much longer. It runs in daemon threads, so that it cannot
        delay the process's exit.
        """
        threads = [
            threading.Thread(target=stop, name="otlp-flush", daemon=True)
            for stop in self._shutdowns
        ]
        for thread in threads:
            thread.start()
        loop = asyncio.get_running_loop()
        deadline = loop.time() + FLUSH_S
        while any(thread.is_alive() for thread in threads):
            if loop.time() >= deadline:
                reason = f"the collector did not take the last export within {FLUSH_S:g} s"
                log.warning("otlp_flush_abandoned", reason=reason)
                return
            await asyncio.sleep(POLL_S)


def _if_set_by_program(provider: object) -> Any:
    """Return the global provider if the embedding program has set one, or else None.

    Until then, OpenTelemetry's API returns a placeholder of its own, which records nothing.
    """
    module = type(provider).__module__
    is_default = module.startswith(("opentelemetry.trace", "opentelemetry.metrics"))
    return None if provider is None or is_default else provider


def _global_meter_provider() -> object:
    from opentelemetry import metrics

    return metrics.get_meter_provider()
