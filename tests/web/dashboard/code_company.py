"""A company whose agent has mended a bug at the second try, and waits for a merge."""

import contextlib
import shlex

from tests.features.landing.checks import shop
from tests.features.landing.checks.shop import call, run

INVOICE = '''\
def vat(lines, rate):
    """Return the VAT of an invoice, in cents."""
    return sum(round(line * rate) for line in lines)
'''
TESTS = """\
from unittest import TestCase

from invoice import vat


class Vat(TestCase):
    def test_one_line(self):
        self.assertEqual(vat([1050], 0.19), 200)
"""
NEW_TEST = """
    def test_many_lines_are_rounded_once(self):
        self.assertEqual(vat([199] * 10, 0.19), 378)
"""


def _edit(old, new):
    return call("workspace_edit", path="invoice.py", old=old, new=new)


@contextlib.contextmanager
def running():
    seats = {"dev": {"check": "python3 -m unittest", "merge": "ask"}}
    with shop.running(seats, name="Lumen", space="docs", iam=True, first_admin="ada") as lumen:
        (lumen.folder / "dev/invoice.py").write_text(INVOICE)
        (lumen.folder / "dev/test_invoice.py").write_text(TESTS)
        lumen.commit("dev", "true")
        key = lumen.file(
            "dev",
            _edit("sum(round(line * rate) for line in lines)", "int(sum(lines) * rate)"),
            run(f"printf %s {shlex.quote(NEW_TEST)} >> test_invoice.py"),
            call("workspace_push", message="Compute VAT from the total"),
            call("work_update", key="ENG-1", state="done"),
            "All tests pass.",
            _edit("int(", "round("),
            call("workspace_push", message="Round VAT to the nearest cent"),
            call("work_update", key="ENG-1", state="done"),
            "VAT is now rounded once, for the whole invoice.",
            title="VAT is two cents too high on long invoices",
            body="Ten lines of 1.99 EUR give 3.80 EUR of VAT. It should be **3.78**.",
            priority="high",
            labels=["bug"],
        )
        lumen.after(key)
        yield lumen
