"""A pytest plugin that adds the logs of a failed test's processes to its report, because CI keeps no files."""

from collections.abc import Generator

import pytest

from tests.lab.live_files import content_of, paths_matching, stats_of

FILES_MAX = 4
LINES_MAX = 12
LINE_MAX = 300
PLACES = ('*.log', '*/*.log', '*/logs/*.log')
"""Where a test's own processes and its clusters write. Deeper folders hold images and volumes."""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    folder = getattr(item, 'funcargs', {}).get('tmp_path')
    if report.failed and folder is not None:
        stats = stats_of(file for place in PLACES for file in paths_matching(folder, place) if file.is_file())
        for file in sorted(stats, key=lambda file: stats[file].st_mtime)[-FILES_MAX:]:
            lines = content_of(file).decode(errors='replace').splitlines()[-LINES_MAX:]
            report.sections.append((f'end of {file.relative_to(folder)}', '\n'.join(line[:LINE_MAX] for line in lines)))
    return report
