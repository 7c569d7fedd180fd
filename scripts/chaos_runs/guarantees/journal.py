"""The journal in which containers witness their own runs, and the two guarantees that it can refute.

It is a file in a hostPath. A container draws an id for its run, and appends lines with it. The lines are in the order
in which they were written, so no clock is needed:

- A container of a StatefulSet appends a line five times a second. If a line of one run follows the first line of a
  later run of the same ordinal, the ordinal has run twice. The same holds if a pod runs again after its successor.
- A container with `restartPolicy: Never` appends one line as it begins. A second run shows as a second line.
"""

import re
from collections import Counter, defaultdict
from pathlib import Path

from kcore.meta.objects import Obj
from scripts.chaos_runs.contents import IMAGE
from scripts.chaos_runs.guarantees.tail import Tail
from scripts.chaos_runs.guarantees.tally import Tally

MEMBER = 'member'
"""The name of the StatefulSet's container. All other containers must run once."""
NOTE = 'echo "$CONTAINER $POD_NAME $POD_UID $run" >>/witness/journal'
"""The shell command with which a container appends a line."""
_LINE = re.compile(r'(\S+) (\S+) (\S{36}) (\S{36})')


class Journal:
    """The reader and judge of the journal."""

    def __init__(self, folder: Path, tally: Tally) -> None:
        folder.mkdir()
        self.volume = {'name': 'witness', 'hostPath': {'path': str(folder), 'type': 'Directory'}}
        self._tail = Tail(folder / 'journal')
        self._tally = tally
        self._lines: Counter[tuple[str, str]] = Counter()
        self._runs: dict[str, list[tuple[str, str]]] = defaultdict(list)
        """For each ordinal's name, the pod's uid and the run's id, whenever one of them has changed."""

    def container(self, name: str, script: str) -> Obj:
        """A container whose shell script may use NOTE. Its pod needs `volume`."""
        fields = {'POD_NAME': 'metadata.name', 'POD_UID': 'metadata.uid'}
        env = [{'name': key, 'valueFrom': {'fieldRef': {'fieldPath': path}}} for key, path in fields.items()]
        return {
            'name': name,
            'image': IMAGE,
            'command': ['sh', '-c', f'read run </proc/sys/kernel/random/uuid; {script}'],
            'env': [*env, {'name': 'CONTAINER', 'value': name}],
            'volumeMounts': [{'name': 'witness', 'mountPath': '/witness'}],
        }

    def lines_of(self, uid: str, container: str) -> int:
        """How many lines a pod's container has written by now."""
        self.read()
        return self._lines[uid, container]

    def read(self) -> None:
        """Judge the new lines."""
        for line in filter(None, map(_LINE.fullmatch, self._tail.lines())):  # a kill can tear a line
            container, pod, uid, run = line.groups()
            self._lines[uid, container] += 1
            if container == MEMBER:
                self._judge_member(pod, uid, run)
            elif self._lines[uid, container] == 1:
                self._tally.checked['containers with Never checked'] += 1
            else:
                self._tally.found('ran again', f'the container {container} of {pod} ({uid})')

    def _judge_member(self, pod: str, uid: str, run: str) -> None:
        runs = self._runs[pod]
        if runs and runs[-1] != (uid, run):
            self._tally.checked['successions of an ordinal checked'] += 1
            last_uid, _ = runs[-1]
            has_returned = uid != last_uid and any(uid == earlier for earlier, _ in runs)
            if has_returned or (uid, run) in runs:
                self._tally.found('ordinal ran twice', f'{pod} ran as {uid} (run {run}) and as {last_uid}')
        if runs[-1:] != [(uid, run)]:
            runs.append((uid, run))
