"""`scripts/mutation --since` prints the survivors of the changed lines, and mutated code cannot touch the checkout."""

import shutil
import subprocess
import sys

import pytest

from scripts.mutation_run.choice import PACKAGES
from tests.support import subordinate
from tests.support.paths import ROOT

pytestmark = pytest.mark.needs('git', 'userns', 'ip', 'mount', 'util-linux')

OLD = """
def is_free(age: int) -> bool:
    return age < 3
"""
NEW = """
def price(age: int) -> object:
    while age > 200:
        age -= 200
    if age >= 65:
        return 5
    return 8
"""
TEST = """
from pathlib import Path
from kingress.tickets import price

def test_price():
    Path('README.md').write_text('overwritten')
    assert [price(age) for age in (30, 70, 200, 201)] == [8, 5, 5, 8]
"""


@pytest.fixture
def checkout(tmp_path):
    """A repository with the product and without its tests. One function and its test are not committed."""
    folder = tmp_path / 'checkout'
    for path in (*PACKAGES, 'scripts', 'tests/lab', 'tests/support'):
        shutil.copytree(ROOT / path, folder / path, ignore=shutil.ignore_patterns('node_modules'))
    for path in ('.gitignore', 'README.md', 'pyproject.toml', 'tests/__init__.py', 'tests/conftest.py'):
        shutil.copy(ROOT / path, folder / path)
    (folder / 'kingress/tickets.py').write_text(OLD)
    for words in (['init'], ['add', '.'], ['-c', 'user.name=t', '-c', 'user.email=t@localhost', 'commit', '-mFirst']):
        subprocess.run(['git', *words], cwd=folder, check=True, capture_output=True)
    (folder / 'kingress/tickets.py').write_text(OLD + NEW)
    (folder / 'tests/unit').mkdir()
    (folder / 'tests/unit/test_tickets.py').write_text(TEST)
    yield folder
    shutil.rmtree(folder)  # the search for leaked secrets would find its own source


def mutation(checkout, *words, prefix=()):
    command = [*prefix, sys.executable, '-m', 'scripts.mutation_run', '--jobs', '1', *words]
    return subprocess.run(command, cwd=checkout, capture_output=True, text=True, check=False)


def test_a_survivor_of_the_changed_lines_is_printed_until_a_test_catches_it(checkout):
    first = mutation(checkout, '--since', 'HEAD')
    assert first.stdout.splitlines() == [
        'kingress/tickets.py:8: `age >= 65` has `>` (mutant 4; no test reaches it)',
        'changed lines: 4 of 5 caught',
    ], first.stderr
    assert (checkout / 'README.md').read_text() == (ROOT / 'README.md').read_text()

    (checkout / 'tests/unit/test_tickets.py').write_text(f'{TEST}    assert price(65) == 5\n')
    assert mutation(checkout, '--since', 'HEAD').stdout == 'changed lines: 5 of 5 caught\n'


PROGRAM = "def main():\n    print('few' if 1 < 2 else 'many')\nif __name__ == '__main__':\n    main()\n"


def test_a_mutated_program_runs_by_its_path_without_site_packages(checkout):
    (checkout / 'kingress/tickets.py').write_text(PROGRAM)
    (checkout / 'tests/unit/test_tickets.py').unlink()
    (checkout / 'tests/processes').mkdir()
    (checkout / 'tests/processes/test_program.py').write_text(
        'import subprocess, sys, kingress.tickets\n'
        'def test_it():\n'
        "    assert subprocess.check_output([sys.executable, '-I', '-S', kingress.tickets.__file__]) == b'few\\n'\n"
    )
    assert mutation(checkout, '--since', 'HEAD').stdout.splitlines()[-1] == 'changed lines: 1 of 3 caught'


def test_the_seed_decides_the_sample_of_the_changed_lines(checkout):
    (checkout / 'tests/unit/test_tickets.py').write_text('def test_another_thing():\n    assert True\n')
    first, again, other = (
        mutation(checkout, '--since', 'HEAD', '--mutants', '2', '--seed', seed).stdout.splitlines() for seed in '113'
    )
    exist, _, _, caught = first
    assert (exist, caught) == ('changed lines: 5 mutants exist', 'changed lines: 0 of 2 caught')
    assert again == first
    assert other[1:-1] != first[1:-1]
    assert other[-1] == caught


@pytest.mark.needs('root')
def test_an_ordinary_user_can_run_it(checkout, tmp_path):
    ended = mutation(checkout, '--since', 'HEAD', prefix=subordinate.prefix(tmp_path / 'tools'))
    assert ended.stdout.endswith('changed lines: 4 of 5 caught\n'), ended.stderr


def test_an_unknown_revision_and_a_broken_test_file_are_refused(checkout):
    unknown = mutation(checkout, '--since', 'yesterday-evening')
    assert unknown.returncode == 1
    assert "Git cannot list the changes since 'yesterday-evening'" in unknown.stderr

    (checkout / 'tests/unit/test_tickets.py').write_text('import missing\n')
    broken = mutation(checkout, '--since', 'HEAD')
    assert broken.returncode == 1
    log = broken.stderr.removeprefix('The tests could not be run: see ').removesuffix('.\n')
    assert "No module named 'missing'" in (checkout / log).read_text()
