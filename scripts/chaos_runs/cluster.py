"""Cut the power of a whole cluster, flip bits in its files, start it with a wrong clock, and kill its processes.

The cluster is that of `kctl cluster up`, on one machine of a lab, with a file system of its own. After each fault it
starts again, and contents.py checks its objects, history, stored logs, image and volume. Damage must be harmless,
repaired, or reported. The package `guarantees` kills and freezes single processes under load, and checks the cluster's
guarantees. The exit code is 0 if all is well, 1 if not, and 2 if the cluster did not come up or back.
"""

import random
import shutil
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path

from kubeling.chaos.deck import deal
from kubeling.chaos.report import Report
from scripts.chaos_runs import bits, clock
from scripts.chaos_runs.contents import CANARY, KEEPER, Contents
from scripts.chaos_runs.guarantees import faults, managers
from scripts.chaos_runs.guarantees.rounds import Rounds
from scripts.chaos_runs.machines import meanwhile
from scripts.chaos_runs.site import Site
from tests.lab import guard
from tests.lab.machines import Lab, LabError, unavailable

UNCHECKED = 'unchecked'
FILES = {
    UNCHECKED: r'/persistent-volumes/|\.log$',
    'store log': r'/wal/',
    'store tables': r'/data\.mdb$',
    'history': r'/history/',
    'log store': r'/logstore/',
    'image': r'/images/',
    'checkpoint': r'/(pod|shim)\.json$',
    'key or certificate': r'/pki/|/kubeconfig$',
    'cluster.json': r'/cluster\.json$',
}
"""The kinds of files to damage. Volumes and plain logs are the users' own, with no checksum in Kubernetes either."""
CLOCKS = ('-400d', '-2d', '+2d', '+400d')
FAKETIME = ('env', 'FAKETIME_DONT_FAKE_MONOTONIC=1', 'FAKETIME_FORCE_MONOTONIC_FIX=0', 'faketime', '-m', '-f')
"""The command prefix for a wrong clock. Without the second variable, Python's threads spin while they wait."""
WRONG_CLOCK_S = 8.0
"""How long a cluster runs with a wrong clock."""


class Trials:
    """The faults of a whole cluster. Each leaves the cluster running."""

    def __init__(self, site: Site, directory: Path, rng: random.Random) -> None:
        self._site = site
        self._rng = rng
        self.contents = Contents(site.api, site.each_api, site.shell)
        # Its draws depend on timing, so they must not come from the generator that orders the faults.
        self.rounds = Rounds(site, directory, random.Random(rng.random()))
        self.problems: list[str] = []
        self.faults: dict[str, Callable[[], None]] = {
            'power cut': partial(self._cut_power, twice=False),
            'power cut during a start': partial(self._cut_power, twice=True),
            **{f'clock {offset}': partial(self._wrong_clock, offset) for offset in CLOCKS},
            **{f'flipped bit ({kind})': partial(self._flip, kind) for kind in (*FILES, 'other') if kind != UNCHECKED},
            **{name: partial(self.rounds.play, fault) for name, fault in faults.FAULTS.items()},
        }

    @property
    def is_clean(self) -> bool:
        return not (self.problems or self.rounds.tally.problems)

    def check(self) -> None:
        self.problems += self.contents.check()
        count = self._site.count(KEEPER)
        if count != 1:
            self.problems.append(f'wrong: the container of the StatefulSet runs {count} times')
        self.rounds.journal.read()

    def _cut_power(self, *, twice: bool) -> None:
        """Cut the power. The history and the log store do not sync each entry, so they may lose their newest."""
        site = self._site
        with meanwhile(self.contents.write):
            self._black_out()
        site.reboot()
        if twice:
            site.begin_up()
            self._black_out()
            site.reboot()
        self.contents.versions.clear()
        self.contents.lines.clear()
        must(site.up())

    def _black_out(self) -> None:
        time.sleep(self._rng.uniform(0.5, 3.0))
        self._site.disk.cut_power()
        self._site.machine.kill()

    def _wrong_clock(self, offset: str) -> None:
        """Start with a wrong clock, which may fail. The next start, with the right time, must find everything."""
        must(self._site.cluster('down'))
        refusal = self._site.up(*FAKETIME, offset)
        if refusal:
            print(f'  the cluster does not start: {refusal.strip().splitlines()[-1]}', flush=True)
        else:
            time.sleep(WRONG_CLOCK_S)
        must(self._site.cluster('down'))
        must(self._site.up())

    def _flip(self, kind: str) -> None:
        site = self._site
        rng = self._rng
        with meanwhile(self.contents.write):
            time.sleep(rng.uniform(0.5, 1.5))
        site.reboot()
        files = bits.by_kind(site.data, FILES).get(kind)
        if not files:
            raise LabError(f'the cluster has no file of the kind {kind}')
        file = rng.choice(files)
        sound = file.read_bytes()
        offset = bits.flip(file, rng, CANARY if rng.random() < 0.5 else b'')
        print(f'  byte {offset} of {file.relative_to(site.data)}', flush=True)
        refusal = site.up()
        if refusal:
            print(f'  the cluster does not start: {refusal.strip()}', flush=True)
            if file.name not in refusal:
                self.problems.append(f'unnamed: the refusal does not name {file.name}')
            must(site.cluster('down'))
            file.write_bytes(sound)  # as from a backup
            must(site.up())
        for marker in site.data.glob('store-*/damaged'):
            self._replace(marker)
        {'history': self.contents.versions, 'log store': self.contents.lines}.get(kind, set()).clear()

    def _replace(self, marker: Path) -> None:
        """Run the `kctl cluster replace` command that a damaged member advises."""
        _, found, rest = marker.read_text().partition('kctl cluster replace ')
        if not found:
            raise LabError(f'{marker.parent.name} names no remedy: {marker.read_text()}')
        print(f'  {marker.parent.name} is replaced', flush=True)
        must(self._site.cluster('replace', rest.split()[0].rstrip('`.,')))
        self._site.machine.run('rm', '-r', self._site.disk.inside / 'cluster' / marker.parent.name)


def must(failure: str) -> None:
    if failure:
        raise LabError(failure)


def run(directory: Path, stores: int, seconds: float, seed: int, only: str, *, api_processes: int) -> Report:
    """Inflict faults on a whole cluster, and check its contents after each. Raises LabError, ApiError, Unreachable."""
    rng = random.Random(seed)
    struck = Counter[str]()
    began = time.monotonic()
    must(unavailable() or ('' if shutil.which('faketime') else 'wrong clocks need the package faketime'))
    audit = managers.audit_variables(directory)
    with Lab(directory) as lab, Site(lab.machine(), stores, api_processes, audit) as site:
        trials = Trials(site, directory, rng)
        deck = deal(trials.faults, only, rng)
        must(site.up())
        trials.contents.install()
        trials.rounds.install()
        trials.check()
        with clock.breaking(max(0.0, began + seconds - time.monotonic())):
            while trials.is_clean and not guard.stopped() and (not struck or time.monotonic() - began < seconds):
                fault = next(deck)
                print(f'{time.monotonic() - began:6.1f}s  {fault}', flush=True)
                trials.faults[fault]()
                trials.check()
                struck[fault] += 1
    tally = trials.rounds.tally
    work = {'acknowledged': len(trials.contents.acknowledged), **tally.checked}
    violations = {'lost or wrong': len(trials.problems), **tally.violations}
    return Report(work, violations, struck, problems=[*trials.problems, *tally.problems][:20])
