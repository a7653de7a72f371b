"""Decides from the standard `OTEL_*` variables what a node exports. No I/O."""

from collections.abc import Mapping
from typing import Final, Literal

from msgspec import Struct

type Signal = Literal["traces", "metrics"]

PROTOCOL: Final = "http/protobuf"
CAPTURE_CONTENT: Final = "OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT"


class Export(Struct, frozen=True):
    """Whether a signal is exported. `problem` says why not, if the variables ask for it in vain."""

    enabled: bool = False
    problem: str = ""


def export_of(signal: Signal, environment: Mapping[str, str]) -> Export:
    """A signal is exported if it has an endpoint, or if its exporter is set to `otlp`."""

    def value(name: str) -> str:
        return environment.get(name, "").strip().lower()

    def otlp(option: str) -> str:
        """Return the variable for an option: the signal's own if set, else the shared one."""
        own = f"OTEL_EXPORTER_OTLP_{signal.upper()}_{option}"
        return own if value(own) else f"OTEL_EXPORTER_OTLP_{option}"

    chooser = f"OTEL_{signal.upper()}_EXPORTER"
    exporters = {name.strip() for name in value(chooser).split(",")} - {""}
    if value("OTEL_SDK_DISABLED") == "true" or "none" in exporters:
        return Export()
    if not exporters and not value(otlp("ENDPOINT")):
        return Export()
    if exporters and "otlp" not in exporters:
        return Export(problem=f"{chooser} is {value(chooser)}; set it to otlp or none")
    if (protocol := value(otlp("PROTOCOL"))) not in ("", PROTOCOL):
        return Export(
            problem=f"{otlp('PROTOCOL')} is {protocol}; set it to {PROTOCOL} "
            "and use the collector's HTTP port, usually 4318"
        )
    if (url := value(otlp("ENDPOINT"))) and not url.startswith(("http://", "https://")):
        return Export(problem=f"{otlp('ENDPOINT')} must begin with http:// or https://")
    return Export(enabled=True)


def captures_content(environment: Mapping[str, str]) -> bool:
    """Whether spans may hold the input, the answer and the failure text of a turn."""
    stated = environment.get(CAPTURE_CONTENT, "").strip().lower()
    return stated in ("true", "span_only", "span_and_event")
