"""A saved run: a file with a JSON object on each line. The first may describe the run, and the others are figures."""

import contextlib
import datetime
import json
import math
import os
import platform
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench import tables
from bench.common import CannotRun
from bench.tables import Record
from kcore import __version__

ROOT = Path(__file__).parents[1]
SAVED = ROOT / 'build' / 'bench'
"""The folder of the runs for which the user names no file."""


@dataclass(frozen=True)
class Measurement:
    about: dict[str, Any]
    """Kubeling's version, the date, the machine and so on. It is empty for a benchmark's redirected output."""
    records: list[Record]

    def save(self, file: Path) -> None:
        file.write_text(''.join(f'{json.dumps(line, ensure_ascii=False)}\n' for line in (self.about, *self.records)))

    @staticmethod
    def load(file: Path) -> Measurement:
        """Read a file. A figure that it has several times counts as several runs. Raises CannotRun."""
        about: dict[str, Any] = {}
        records = []
        try:
            lines = file.read_text(errors='replace').splitlines()
        except OSError as error:
            raise CannotRun(f'cannot read {file}: {error.strerror}') from error
        for number, line in enumerate(lines, 1):
            match _parsed(line):
                case dict(found) if _is_figure(found):
                    records.append(found)
                case {'processor': str(), 'system': str(), 'version': str()} as found:
                    about = found
                case _ if line.strip():
                    raise CannotRun(f'line {number} of {file} is no figure of a benchmark; --save FILE writes those')
        if not records:
            raise CannotRun(f'{file} has no figures')
        return Measurement(about, tables.medians(records))

    @property
    def machine(self) -> str:
        """The version of Kubeling and the machine; empty if they are unknown."""
        return 'Kubeling {version}, {processor}, {system}'.format(**self.about) if self.about else ''


def _parsed(line: str) -> Any:
    try:
        return json.loads(line)
    except ValueError:
        return None


def _is_figure(found: dict[str, Any]) -> bool:
    ranges = [found.get(name, [0, 0]) for name in ('range', 'peer_range')]
    if not all(isinstance(ends, list) and len(ends) == 2 for ends in ranges):
        return False
    names = [found.get(name) for name in ('bench', 'case', 'metric', *(['peer'] if 'peer_value' in found else []))]
    numbers = [found.get('value'), found.get('runs'), found.get('peer_value', 0), *ranges[0], *ranges[1]]
    are_numbers = all(isinstance(number, int | float) and math.isfinite(number) for number in numbers)
    return are_numbers and all(isinstance(name, str) for name in names)


def new_file(name: str) -> Path:
    """Where a run of this benchmark is saved by default. The files' names sort by time."""
    return SAVED / f'{datetime.datetime.now(datetime.UTC):%Y%m%d-%H%M%S}-{name}.jsonl'


def latest(count: int) -> list[Path]:
    """The last runs that were saved by default, of the benchmark that ran last. Raises CannotRun."""
    files = sorted(SAVED.glob('*-*-*.jsonl'))
    same = [file for file in files if file.name.split('-', 2)[2] == files[-1].name.split('-', 2)[2]]
    if len(same) < count:
        found = f'only {same[0].name} of its last benchmark' if same else 'no run'
        raise CannotRun(f'{SAVED} has {found}. Run a benchmark, or name the files of saved runs')
    return same[-count:]


def about_now() -> dict[str, Any]:
    return {'date': f'{datetime.datetime.now(datetime.UTC):%F}', **_machine(), 'version': __version__}


def _machine() -> dict[str, str]:
    processor = platform.machine()
    with contextlib.suppress(FileNotFoundError):
        named = re.search(r'model name\s*: (.+)', Path('/proc/cpuinfo').read_text())
        if named:
            processor = re.sub(r'\((R|TM)\)| Processor', '', named[1])
    release = '.'.join(platform.release().split('.')[:2])
    system = f'{os.cpu_count()} cores, {platform.system()} {release}, Python {platform.python_version()}'
    return {'processor': processor, 'system': system}
