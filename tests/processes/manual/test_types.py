"""`mypy --strict` accepts the Python examples of the manual."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.manual.pages import PAGES, blocks, name
from tests.support.paths import ROOT

EXAMPLES = ('examples/signer/pod_signer.py', 'examples/chaos/rollout.py', *ROOT.glob('examples/store/*.py'))
EXCERPTS = ("TYPES['flexVolume']", "{\n    ('apps', 'deployments')")
"""The beginnings of blocks that are lines for a file of the product. The tests of those files execute them."""


@pytest.mark.timeout(600)
def test_the_python_examples_of_the_manual_pass_strict_type_checking(tmp_path: Path) -> None:
    """A block that begins with `# NAME.py` starts that file. Any other block continues the file before it."""
    for page in PAGES:
        file = tmp_path / f'{re.sub(r"[^a-z]", "_", name(page).lower())}.py'
        for code in blocks(page.read_text(), 'python'):
            named = re.match(r'# (\w+\.py)\n', code)
            if named:
                file = tmp_path / named[1]
            if not code.startswith(EXCERPTS):
                with file.open('a') as text:
                    text.write(code)
    files = sorted(tmp_path.glob('*.py'))
    assert files
    argv = [sys.executable, '-m', 'mypy', '--strict', *files, *EXAMPLES]
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
