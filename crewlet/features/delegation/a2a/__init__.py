"""Questions between seats. A channel carries one question and one answer (ADR 14)."""
