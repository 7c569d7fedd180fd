"""The folders of this checkout."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TESTS = ROOT / 'tests'
SUITES = ('tests/endurance', 'tests/lab', 'tests/outside', 'tests/twin')
"""The folders of programs that run without pytest. The house rules treat them as they treat `scripts/`."""
