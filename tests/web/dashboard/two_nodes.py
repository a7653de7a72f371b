"""Two nodes on one server. The browser uses the one without seats, so each turn is elsewhere."""

import contextlib
import queue
import sys
import tempfile
from pathlib import Path

from tests.doubles import Vendor
from tests.end_to_end.commands import nats_server
from tests.web.dashboard import site

COMPANY = """\
# Lumen sells billing software.
name: Lumen
project: LUM
space: handbook
models:
  main: {{openai: m, base_url: "{url}/v1", context_tokens: 99000, price: {{input: 3, output: 15}}}}
handler: {{agent: {{models: [main]}}}}  # for all agents
tools:
  billing:
    command: ["{python}", -S, "{server}"]
    read: [get_customer]
    write: [refund]
    approve: [refund]
roles:
  - {{name: Ada, kind: human}}
{roles}"""


@contextlib.contextmanager
def running(roles: str):
    """Yield the node for the browser, the model, and the queue from which it takes each answer."""
    answers = queue.Queue()
    vendor = Vendor(lambda asked: answers.get(timeout=300))
    server = Path(__file__).with_name("billing_server.py")
    with (
        tempfile.TemporaryDirectory() as folder,
        nats_server(Path(folder) / "server") as url,
        vendor.serving(),
    ):
        text = COMPANY.format(url=vendor.url, python=sys.executable, server=server, roles=roles)
        shared = f"stream: {{type: nats, url: '{url}'}}\nlease: {{ttl_s: 240}}\n"
        with (
            site.running(text, shared + "node: {id: far}"),
            site.running(text, shared + "node: {id: near, roles: [data, ingress]}") as near,
        ):
            yield near, vendor, answers
