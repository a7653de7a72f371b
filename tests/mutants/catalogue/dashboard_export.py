"""A fault of the dashboard's export: a stranger's text becomes a formula in a spreadsheet."""

import atexit
import shutil
import tempfile
from pathlib import Path

from crewlet.web.api import static
from tests.mutants.mutant import Patches, Tier

TIER = Tier("dashboard_export")

FORMULA = "tests/web/dashboard/test_history_pages.py::test_no_cell_of_a_csv_file_is_a_formula"


@TIER.fault(FORMULA, lines=(440,))
def a_csv_cell_is_only_quoted(patch: Patches) -> None:
    """The export quotes each cell, which does not keep a spreadsheet from running it."""
    folder = tempfile.mkdtemp()
    atexit.register(shutil.rmtree, folder)
    copy = Path(shutil.copytree(static.ROOT, Path(folder) / "static"))
    script = copy / "pages" / "system" / "export.js"
    script.write_text(script.read_text().replace(""".replace(FORMULA, "'")""", ""))
    patch.set(static, "ROOT", copy)
