"""The rules for the tests themselves: where they lie, what they import, and when they skip."""

import ast
import re

from tests.support import sources
from tests.support.paths import ROOT, SUITES, TESTS

FOLDERS = ('house', 'unit', 'servers', 'processes')
OTHER_LOOPS = ('asyncio.run', 'asyncio.new_event_loop', 'uvloop.run', 'uvloop.new_event_loop')
USERS_PROGRAMS = {
    'tests/processes/testing/test_addresses.py',
    'tests/processes/testing/test_other_programs.py',
    'tests/servers/testing/test_guard.py',
    'tests/servers/testing/test_lifetime.py',
    'tests/support/containers/prober.py',
    'tests/support/desk_operator.py',
    'tests/support/planted_operator.py',
}
"""These files stand for a user's program, which chooses its own event loop."""
AS_SHIPPED = {'tests/unit/kubeling/build/test_relay.py'}
"""These files test a process of ours that runs on asyncio's own loop."""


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


def test_only_the_programs_of_users_choose_another_loop_than_the_shipped_one():
    """Other code calls `tests.support.loops.run`, or has the mark `both_loops`."""

    def names_another_loop(file):
        return any(ast.unparse(node) in OTHER_LOOPS for node in sources.read(ROOT / file).find(ast.Attribute))

    files = files_with('|'.join(OTHER_LOOPS))
    candidates = [file for file in files if file.startswith('tests/') and not file.startswith(SUITES)]
    assert set(filter(names_another_loop, candidates)) == USERS_PROGRAMS | AS_SHIPPED


def test_the_benchmarks_build_on_the_scripts_and_not_the_other_way():
    importers = files_with(r'(from|import) bench\b')
    assert [path for path in importers if path.startswith(('scripts/', 'tests/support/', *SUITES))] == []
