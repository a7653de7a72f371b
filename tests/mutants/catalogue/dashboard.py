"""A fault of the dashboard: a component that renders a stranger's text as markup."""

import atexit
import shutil
import tempfile
from pathlib import Path

from crewlet.web.api import static
from tests.mutants.mutant import Patches, Tier

TIER = Tier("dashboard")

MARKUP = "tests/web/dashboard/test_static.py::test_no_script_turns_text_into_markup_or_code"


@TIER.fault(MARKUP, lines=(440,))
def a_message_is_rendered_as_markup(patch: Patches) -> None:
    """The commands in a message are highlighted by building HTML from its text."""
    folder = tempfile.mkdtemp()
    atexit.register(shutil.rmtree, folder)
    copy = Path(shutil.copytree(static.ROOT, Path(folder) / "static"))
    script = copy / "components" / "text.js"
    unsafe = "<code dangerouslySetInnerHTML=${{ __html: part }} />"
    script.write_text(script.read_text().replace("<code>${part}</code>", unsafe))
    patch.set(static, "ROOT", copy)
