"""The rule: each line of the product that has changed since the last release is run by a test.

The presubmit answers for all of the product but the `folders` of the area jobs in `tests/jobs.toml`. Such a job
answers for its folders, and there the presubmit's tests count beside its own.
"""

import itertools
import subprocess
from pathlib import Path

import coverage
from coverage.python import PythonFileReporter

from kubeling.packages import PACKAGES
from scripts.coverage_run import probe, recording
from scripts.coverage_run.recording import Lines
from scripts.suite.changes import written_lines
from tests.support.jobs import Jobs

NEVER_RUN = (
    r'^\s*if TYPE_CHECKING:',
    r"^if __name__ == '__main__':",  # a program can be past this line before it imports a package, and so the probe
    r'^\s*(((async )?def .*?)?[\])]+(\s*->.*?)?:\s*)?\.\.\.\s*(#|$)',  # the bodies of protocols and overloads
    r'^\s*raise NotImplementedError$',
    r'^\s*assert_never\(',
)
"""The lines that need no test, each with the block that it begins. No comment can exempt a line."""


def unreached(checkout: Path, changed: Lines, reached: Lines) -> Lines:
    """The first line of each statement that has a changed line, and that has not run.

    The reached lines are left in `build/coverage/.coverage`, for the reports of coverage.py.
    """
    measured = coverage.Coverage(checkout / probe.FOLDER / '.coverage', config_file=False)
    measured.set_option('report:exclude_lines', list(NEVER_RUN))
    measured.erase()
    measured.get_data().add_lines({str(checkout / path): lines for path, lines in reached.items()})
    found = {}
    for path, lines in changed.items():
        source = PythonFileReporter(str(checkout / path), measured)
        missing = (source.translate_lines(lines) & source.lines()) - source.translate_lines(reached[path])
        if missing:
            found[path] = missing
    return found


def _ranges(lines: set[int]) -> str:
    """Line numbers as text, such as `3, 7-9`."""
    groups = itertools.groupby(enumerate(sorted(lines)), lambda pair: pair[1] - pair[0])
    runs = [[line for _, line in group] for _, group in groups]
    return ', '.join(f'{run[0]}-{run[-1]}' if len(run) > 1 else str(run[0]) for run in runs)


def judge(checkout: Path, since: str, job: str | None = None) -> bool:
    """Print the verdict for an area job, or else for the presubmit. Returns whether each changed line has run."""
    jobs = Jobs(checkout)
    try:
        written = written_lines(checkout, since, PACKAGES)
    except OSError, subprocess.CalledProcessError:
        print(f'✗ Git cannot list the changes since {since}. A shallow clone needs: git fetch --unshallow')
        return False
    runs = [recording.COMMANDS, *(name for name in jobs.by_name if name == job or name not in jobs.areas)]
    reached = recording.load(checkout, runs)
    changed = {path: lines for path, lines in written.items() if path in reached and jobs.answering_for(path) == job}
    found = unreached(checkout, changed, reached)
    whose = f'the presubmit or the job {job}' if job else 'the presubmit'
    if not found:
        print(f'✓ {whose} runs each line that has changed since {since}, in {len(changed)} files')
        return True
    for path, lines in sorted(found.items()):
        print(f'{path}: {_ranges(lines)}')
    print(f'✗ no test of {whose} runs these lines, which have changed since {since}')
    absent = [run for run in runs if not recording.has_run(checkout, run)]
    if absent:
        print(f'  No lines are recorded for: {", ".join(absent)}. .ci/run records those of the presubmit.')
    print('  Give each a test that asserts its result; see "Changed lines" in docs/develop/testing.md.')
    return False
