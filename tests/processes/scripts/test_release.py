"""What `./scripts/release` asks of a commit before it builds anything, and how it resumes."""

import json
from functools import partial
from pathlib import Path

import pytest

from bench.figures import Figures, Result
from scripts.suite.passed import PassedSteps, TreeChanged
from scripts.suite.release import REASONS, StepFailed, obstacles, readers_of_pages, regressions, run, steps_of_tests
from tests.support import jobs
from tests.support.releases import LAST

pytestmark = pytest.mark.needs('git')


def commit(checkout: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (checkout / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout / name).write_text(text)
    run('git', 'add', '.', cwd=checkout)
    run('git', '-c', 'user.name=a', '-c', 'user.email=a@example.com', 'commit', '--message=Change', cwd=checkout)


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A repository whose only commit is ready to be released as 1.0.0."""
    run('git', 'init', cwd=tmp_path)
    commit(tmp_path, {'CHANGELOG.md': '# Changes\n\n## 1.0.0\n\nNotes.\n', 'tests/released/1.0.0.txt': 'a:b\n'})
    (tmp_path / '.git/info/exclude').write_text('/build/')
    return tmp_path


def test_a_release_can_be_built_again_at_its_tag_but_not_at_a_later_commit(checkout: Path) -> None:
    assert list(obstacles(checkout, '1.0.0')) == []
    run('git', 'tag', 'v1.0.0', cwd=checkout)
    assert list(obstacles(checkout, '1.0.0')) == []
    commit(checkout, {'later': ''})
    assert list(obstacles(checkout, '1.0.0')) == ['another commit has the tag v1.0.0']


def test_every_obstacle_is_named_at_once(checkout: Path) -> None:
    (checkout / 'CHANGELOG.md').write_text('# Changes\n\n## 1.1.0\n\n## 1.0.0\n\nNotes.\n')
    assert list(obstacles(checkout, '1.1.0')) == [
        'the checkout has changes that are not committed',
        'CHANGELOG.md does not begin with the notes of 1.1.0',
        'tests/released/1.1.0.txt does not record the public names',
    ]


def test_a_development_version_needs_no_record_of_its_names(checkout: Path) -> None:
    commit(checkout, {'CHANGELOG.md': '# Changes\n\n## 1.1.0.dev0\n\nNotes.\n'})
    assert list(obstacles(checkout, '1.1.0.dev0')) == []


def test_three_percent_more_instructions_need_a_reason_that_names_the_last_release(checkout: Path) -> None:
    commit(checkout, {REASONS: f'["0.1.0"]\nlapsed = "Why."\n["{LAST}"]\nexplained = "Why."\nblank = ""\n'})
    counts = {'lower': 500, 'near': 1029, 'higher': 1031, 'explained': 2000, 'lapsed': 2000, 'blank': 2000}
    peer = (LAST, Figures({'instructions': [1000]}))
    results = [Result('instructions', row, Figures({'instructions': [count]}), peer) for row, count in counts.items()]
    counted = '\n'.join(json.dumps(record) for result in results for record in result.records())
    found = list(regressions(checkout, counted))
    assert [line.split()[0] for line in found] == ['higher', 'lapsed', 'blank']
    assert f'takes 1,031 instructions, and took 1,000 in {LAST}' in found[0]


def steps_that_run(checkout: Path, *names: str) -> list[str]:
    ran = []
    passed = PassedSteps(checkout)
    for name in names:
        passed.run(name, partial(ran.append, name))
    return ran


def test_a_release_resumes_after_the_steps_that_have_passed_on_the_same_tree(checkout: Path) -> None:
    assert steps_that_run(checkout, 'first') == ['first']
    with pytest.raises(StepFailed):
        PassedSteps(checkout).run('second', partial(run, 'false'))
    assert steps_that_run(checkout, 'first', 'second') == ['second']
    commit(checkout, {'later': ''})
    assert steps_that_run(checkout, 'first', 'second') == ['first', 'second']


THREE_JOBS = """
sources = {}
[jobs]
servers = { about = "", presubmit = true, tests = ["tests/unit"] }
a = { about = "", tests = ["tests/processes/a"] }
b = { about = "", tests = ["tests/processes/b", "tests/processes/a/test_shared.py::test_one"] }
"""


def jobs_that_run(checkout):
    ran = []
    passed = PassedSteps(checkout)
    for command, depends_on in steps_of_tests(checkout):
        passed.run(' '.join(command), partial(ran.append, command), depends_on)
    assert ran[0] == ['scripts/check'], 'it reads every file'
    return ' '.join(command[2] for command in ran if '--job' in command)


@pytest.mark.parametrize(
    ('changed', 'again'),
    [
        ('docs/page.md', ''),
        ('tests/processes/a/README.md', ''),
        ('tests/house/test_rule.py', ''),
        ('tests/unit/test_it.py', 'servers'),
        ('tests/processes/b/test_it.py', 'b'),
        ('tests/processes/b/manifests/pod.yaml', 'b'),
        ('tests/processes/a/test_shared.py', 'a b'),
        ('tests/processes/conftest.py', 'a b'),
        ('tests/support/clusters.py', 'servers a b'),
        ('kapi/app.py', 'servers a b'),
        ('requirements.lock', 'servers a b'),
    ],
)
def test_a_job_is_kept_if_only_markdown_or_the_tests_of_another_job_have_changed(checkout, changed, again):
    commit(checkout, {jobs.FILE: THREE_JOBS})
    assert jobs_that_run(checkout) == 'servers a b'
    commit(checkout, {changed: 'changed'})
    assert jobs_that_run(checkout) == again


def test_a_job_is_not_kept_if_git_has_dropped_the_tree_on_which_it_passed(checkout):
    commit(checkout, {jobs.FILE: THREE_JOBS})
    jobs_that_run(checkout)
    tree = run('git', 'rev-parse', 'HEAD^{tree}', cwd=checkout).strip()
    commit(checkout, {'page.md': ''})
    (checkout / '.git/objects' / tree[:2] / tree[2:]).unlink()
    assert jobs_that_run(checkout) == 'servers a b'


def test_the_tests_that_read_a_page_are_repeated_if_a_kept_step_has_not_seen_its_change(checkout):
    commit(checkout, {'tests/processes/a/test_page.py': "follow('start/page.md')", 'tests/servers/test_other.py': ''})
    PassedSteps(checkout).run('job', str)
    commit(checkout, {'docs/start/page.md': ''})
    passed = PassedSteps(checkout)
    assert readers_of_pages(checkout, passed.ignored) == []
    passed.run('job', pytest.fail, lambda path: False)
    assert readers_of_pages(checkout, passed.ignored) == ['tests/processes/manual', 'tests/processes/a/test_page.py']


@pytest.mark.parametrize('is_committed', [False, True])
def test_a_step_has_not_passed_if_the_checkout_changed_while_it_ran(checkout: Path, is_committed: bool) -> None:
    before = run('git', 'rev-parse', 'HEAD', cwd=checkout).strip()
    edit = partial(commit, checkout, {'CHANGELOG.md': ''}) if is_committed else (checkout / 'CHANGELOG.md').unlink
    with pytest.raises(TreeChanged):
        PassedSteps(checkout).run('step', edit)
    run('git', 'reset', '--hard', before, cwd=checkout)
    assert steps_that_run(checkout, 'step') == ['step']
