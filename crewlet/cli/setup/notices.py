"""What `init` and `doctor` do about `notify`: ask for its URL, find the time zone, send a test."""

import asyncio
import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import urlencode, urlsplit

import click

from crewlet.company import cron, load_company

if TYPE_CHECKING:
    from crewlet.node.doctor.findings import Finding

NTFY_QUERY: Final = urlencode({"tpl": "yes", "m": "{{trunc 4000 .text}}"})
"""Has ntfy show a notice's text instead of its JSON. It refuses more than 4,096 bytes."""

_QUESTION: Final = "Where should notices go? The URL of an ntfy topic or a Slack hook, or `none`"


def url_for_notices(given: str | None, *, silent: bool) -> str:
    """Return the value for NOTIFY_URL, or ''. Unless it is `given` or `silent` is set, ask."""
    if given or silent:
        return _checked(given or "none")
    try:
        return str(click.prompt(_QUESTION, default="none", value_proc=_checked, err=True))
    except click.Abort as ended:
        if isinstance(ended.__context__, EOFError):  # a script that knows only the other questions
            return ""
        raise


def _checked(answer: str) -> str:
    """Return the URL to store, or '' for `none`. Raises UsageError for any other answer."""
    url = answer.strip()
    if url == "none":
        return ""
    with suppress(ValueError):
        parts = urlsplit(url)
        if url.startswith(("http://", "https://")) and parts.hostname:
            is_ntfy = parts.hostname.startswith("ntfy.") and not parts.query
            return f"{url}?{NTFY_QUERY}" if is_ntfy else url
    raise click.UsageError("NOTIFY_URL must be a URL, such as https://ntfy.sh/A-SECRET-NAME")


def local_zone() -> str:
    """Return the name of this machine's time zone; UTC if it has none that a file could state."""
    stated = os.environ.get("TZ", "/etc/localtime").removeprefix(":")
    names = [stated]
    with suppress(OSError):
        names.append(str(Path(stated).readlink()))
    with suppress(OSError):
        if "TZ" not in os.environ:
            names.append(Path("/etc/timezone").read_text(errors="replace").strip())
    zones = (name.rpartition("zoneinfo/")[2].removeprefix("posix/") for name in names)
    return next((zone for zone in zones if zone in cron.zones()), cron.UTC_ZONE)


def send_test(file: Path) -> Finding:
    """Send a test notice through the company file's `notify`, and return how that went."""
    from crewlet.company.templates import NOTIFY_LINE, NOTIFY_URL
    from crewlet.features.approvals.notify import NotifyHook
    from crewlet.node.doctor.findings import Finding

    company = load_company(file)
    text = f"This is a test. The questions, alarms and reports of {company.name} will arrive here."
    hook = NotifyHook(lambda: company, file.absolute().parent)
    errors = asyncio.run(hook.report("test", "", text))
    if not errors:
        fix = (
            "store the URL of an ntfy topic or a chat's webhook with `crewlet secret set "
            f"{NOTIFY_URL}`, and add `{NOTIFY_LINE}` to the file"
        )
        return Finding("skipped", "notices", "no alarm or report will reach you", fix)
    if any(errors):
        fix = "correct `notify`; `crewlet secret set NAME` changes its URL"
        return Finding("failed", "notices", "; ".join(filter(None, errors)), fix)
    return Finding("ok", "notices", "a test was accepted; check that it has reached you")
