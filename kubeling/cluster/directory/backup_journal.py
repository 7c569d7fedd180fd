"""`backups.json` in a data directory: how the last backup went, and which files the schedule has made."""

import contextlib
import os
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field, fields
from datetime import datetime
from pathlib import Path
from typing import TypedDict

from kcore import filelocks
from kcore.env import Env
from kcore.meta.times import human_duration
from kcore.statefile import Damaged, read_state, write_state
from kubeling.cluster.settings.layout import Layout

FILE = 'backups.json'


class Made(TypedDict):
    path: str
    id: str
    """The backup's identity, which distinguishes it from another file that got its name later."""
    complete: bool
    """Whether the backup has all volumes, and none of them is torn."""


@dataclass(slots=True)
class Journal:
    succeeded: str = ''
    """When the last complete backup was made, in ISO 8601."""
    file: str = ''
    """The file of the last complete backup."""
    attempted: str = ''
    """When the last scheduled backup began."""
    running: bool = False
    error: str = ''
    """What went wrong with the last scheduled backup."""
    made: list[Made] = field(default_factory=list)
    """The scheduled backups in the order of their creation, which a wrong clock cannot disturb."""

    @staticmethod
    def load(layout: Layout, env: Env) -> Journal:
        try:
            state = read_state(env.disk, layout.data / FILE)
        except FileNotFoundError:
            return Journal()
        except Damaged as e:
            return Journal(error=f'{e}. The next backup replaces it; delete the earlier backups by hand')
        journal = Journal(**{f.name: state[f.name] for f in fields(Journal) if f.name in state})
        if journal.running:
            with contextlib.suppress(BlockingIOError), run_lock(layout, shared=True, wait=False):
                journal.running = False
                journal.error = f'the one that began at {journal.attempted} was interrupted'
        return journal

    def succeed(self, file: Path, env: Env) -> None:
        self.succeeded = env.clock.wall().isoformat(timespec='seconds')
        self.file = str(file.absolute())

    def summary(self, now: datetime) -> str:
        """One line for people; empty if there is nothing to say."""
        sentences = []
        if self.succeeded:
            age_s = (now - datetime.fromisoformat(self.succeeded)).total_seconds()
            age = f'{human_duration(age_s)} old' if age_s >= 0 else f'dated {self.succeeded}, in the future'
            sentences.append(f'The last complete backup is {age}: {self.file}.')
        if self.error:
            sentences.append(f'The last scheduled backup failed: {self.error}.')
        return ' '.join(sentences)


@contextlib.contextmanager
def changed(layout: Layout, env: Env) -> Iterator[Journal]:
    """Read, change and write the journal, one process at a time. Raises OSError."""
    with filelocks.locked(layout.data, os.O_RDONLY):
        journal = Journal.load(layout, env)
        yield journal
        write_state(env.disk, layout.data / FILE, asdict(journal))


def run_lock(layout: Layout, *, shared: bool = False, wait: bool = True) -> contextlib.AbstractContextManager[int]:
    """The lock that a scheduled backup holds while it runs."""
    (layout.data / 'run').mkdir(0o700, exist_ok=True)
    return filelocks.locked(layout.data / 'run' / 'backup.lock', shared=shared, wait=wait)
