"""The rules for the tests themselves: where they lie, what they import, and when they skip."""

from __future__ import annotations

import re

from tests.support.paths import ROOT, TESTS

FOLDERS = ('house', 'unit', 'servers', 'processes')


def files_with(pattern):
    files = [path for folder in ('tests', 'bench', 'scripts') for path in (ROOT / folder).rglob('*.py')]
    return [str(path.relative_to(ROOT)) for path in files if re.search(pattern, path.read_text())]


def test_every_test_lies_in_a_folder_that_a_script_runs():
    assert [path for path in TESTS.rglob('test_*.py') if path.relative_to(TESTS).parts[0] not in FOLDERS] == []


def test_nothing_imports_a_test_or_a_conftest():
    assert files_with(rf'(from|import) tests\.(conftest|{"|".join(FOLDERS)})\b') == []
    assert list((TESTS / 'support').rglob('conftest.py')) == []


def test_no_test_skips_without_declaring_a_need():
    assert files_with(r'pytest\.(skip|importorskip|mark\.skip)') == ['tests/support/skipping.py']


def test_the_benchmarks_build_on_the_scripts_and_not_the_other_way():
    importers = files_with(r'(from|import) bench\b')
    assert [path for path in importers if path.startswith(('scripts/', 'tests/support/'))] == []
