"""The work of `kctl test-operator`: it runs a search or a replay, and reports the result."""

import sys
from contextlib import closing
from pathlib import Path

from kclient.blocking.errors import CommandError
from kubeling.finder import find, replay
from kubeling.finder.options import SearchOptions
from kubeling.finder.report import accepted, junit, outputs, page, text
from kubeling.finder.report.progress import Display
from kubeling.finder.report.summary import Report
from kubeling.testing.errors import ClusterFailed, UsageError


def run(
    options: SearchOptions, *, finding: str, accepted_file: Path | None, junit_file: Path | None, html_file: Path | None
) -> int:
    """Search, or replay `finding` if it is given. Returns the exit code. Raises CommandError."""
    reasons = accepted.read(accepted_file) if accepted_file else {}
    html_file = html_file or options.directory / ('replay.html' if finding else 'report.html')
    for path in filter(None, (junit_file, html_file)):
        outputs.check(path)
    try:
        with closing(Display(sys.stderr)) as display:
            result = replay(finding, options.command, options.directory, display) if finding else find(options, display)
    except (UsageError, ClusterFailed) as e:
        raise CommandError(str(e)) from None
    report = Report(result, options.command, reasons, options.directory, is_replay=bool(finding))
    print(text.render(report), flush=True)
    if junit_file:
        outputs.write(junit_file, junit.render(report))
    outputs.write(html_file, page.render(report))
    print(f'The whole report is in {html_file}.')
    return report.exit_code
