"""Which job runs a test, and which jobs a changed file concerns."""

import pytest

from tests.support.jobs import FILE, Jobs

TABLE = """
[jobs]
smoke = { about = "", presubmit = true, tests = ["tests/processes/node/test_a.py::test_start"] }
node = { about = "", tests = ["tests/processes/node"] }
images = { about = "", tests = ["tests/processes/node/images", "tests/processes/node/test_b.py::test_pull"] }
store = { about = "", tests = ["tests/processes/store"] }

[sources]
"knode" = ["node", "images"]
"knode/images" = ["images"]
"tests/unit" = []
"""


@pytest.fixture
def jobs(tmp_path):
    (tmp_path / 'tests').mkdir()
    (tmp_path / FILE).write_text(TABLE)
    return Jobs(tmp_path)


@pytest.mark.parametrize(
    ('test', 'owner'),
    [
        ('node/test_a.py::test_start', 'smoke'),
        ('node/test_a.py::test_start[root]', 'smoke'),
        ('node/test_a.py::test_start_again', 'node'),
        ('node/images/test_c.py::test_it', 'images'),
        ('node/images_of_others/test_c.py::test_it', 'node'),
        ('nodes/test_a.py::test_it', None),
    ],
)
def test_the_most_specific_entry_decides_which_job_runs_a_test(jobs, test, owner):
    assert jobs.owner(f'tests/processes/{test}') == owner


@pytest.mark.parametrize(
    ('file', 'concerned'),
    [
        ('knode/agent.py', ['node', 'images']),
        ('knode/images/pull.py', ['images']),
        ('tests/unit/test_it.py', []),
        ('tests/processes/node/test_a.py', ['node']),
        ('tests/processes/node/test_b.py', ['node', 'images']),
        ('tests/processes/node/conftest.py', ['node', 'images']),
        ('tests/processes/node/images/conftest.py', ['images']),
        ('tests/processes/store/manifests/a.yaml', ['store']),
        ('tests/conftest.py', ['node', 'images', 'store']),
        ('knodes/new.py', ['node', 'images', 'store']),
    ],
)
def test_a_changed_file_concerns_the_jobs_of_its_area_and_an_unknown_one_concerns_all(jobs, file, concerned):
    assert jobs.concerned_by(file) == concerned
