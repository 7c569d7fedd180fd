"""The file of accepted findings. Each line has the id of a finding, and may have a reason after `#`."""

from pathlib import Path

from kclient.blocking.errors import CommandError
from kubeling import files


def read(path: Path) -> dict[str, str]:
    """The reason for each accepted id. Raises CommandError."""
    reasons = {}
    for number, line in enumerate(files.read_argument_text(path, 'replace').splitlines(), 1):
        entry, _, reason = line.partition('#')
        words = entry.split()
        if len(words) > 1:
            raise CommandError(f'{path}, line {number}: expected the id of one finding, and its reason after "#"')
        if words:
            reasons[words[0]] = reason.strip()
    return reasons
