"""The rules for `tests/jobs.toml`: every test has one job, and continuous integration runs every job."""

import re
from collections import Counter

import yaml

from scripts.suite.release import steps_of_tests
from tests.support import cpu_times
from tests.support.jobs import Jobs
from tests.support.paths import ROOT, TESTS
from tests.support.tiers import QUICK

JOBS = Jobs(ROOT)
ENTRIES = [entry for job in JOBS.by_name.values() for entry in job.tests]
FOLDERS = [folder for job in JOBS.by_name.values() for folder in job.folders]


def exists(entry):
    path, _, function = entry.partition('::')
    if function:
        return (ROOT / path).is_file() and f'def {function}(' in (ROOT / path).read_text()
    return (ROOT / path).exists() and not path.endswith('/')


def test_every_test_belongs_to_the_checks_the_quick_tests_or_a_job():
    files = [path.relative_to(ROOT).as_posix() for path in TESTS.rglob('test_*.py')]
    assert [file for file in files if not (file.startswith(('tests/house/', *QUICK)) or JOBS.owner(file))] == []


def test_every_entry_names_a_folder_a_file_or_a_test_function():
    assert [entry for entry in (*ENTRIES, *JOBS.sources, *FOLDERS) if not exists(entry)] == []


def test_no_entry_stands_in_two_jobs():
    assert [entry for entry, count in Counter(ENTRIES + FOLDERS).items() if count > 1] == []


def test_the_sources_name_all_area_jobs_and_no_other():
    assert {name for names in JOBS.sources.values() for name in names} == set(JOBS.areas)


def test_the_table_of_cpu_times_has_every_job():
    assert {job for job, _ in cpu_times.read(ROOT)} == {cpu_times.QUICK, *JOBS.by_name}


def test_the_presubmit_runs_the_quick_tests_the_checks_and_its_jobs():
    commands = re.findall(r'^(?:CI= )?(\.\S*/.*)', (ROOT / '.ci/run').read_text(), re.MULTILINE)
    presubmit = [name for name in JOBS.by_name if name not in JOBS.areas]
    assert commands == [
        './scripts/coverage record ./scripts/test',
        './scripts/check &',
        ' '.join(('.ci/jobs', *presubmit)),
        './scripts/coverage',
    ]
    assert (ROOT / '.ci/run').read_text().endswith('wait "$checks"\n'), 'or failed checks would not fail the run'


def test_the_workflow_runs_the_quick_tests_the_checks_and_all_jobs():
    workflow = yaml.safe_load((ROOT / '.github/workflows/ci.yaml').read_text())['jobs']
    assert workflow['quick']['strategy']['matrix']['script'] == ['./scripts/test', './scripts/check']
    assert workflow['job']['strategy']['matrix']['name'] == JOBS.areas
    for name, command in (('presubmit', '.ci/run'), ('job', '.ci/jobs ${{ matrix.name }}')):
        assert workflow[name]['env'] == {'COMMAND': command}
        assert '$COMMAND' in [step.get('run') for step in workflow[name]['steps']]


def test_a_release_runs_the_quick_tests_the_checks_and_all_jobs_in_all_setups():
    commands = [' '.join(command) for command, _ in steps_of_tests(ROOT)]
    jobs = [f'scripts/test --job {name} --full' for name in JOBS.by_name]
    assert commands == ['scripts/check', 'scripts/coverage record scripts/test', *jobs]
