"""`scripts/twin planted`: plants faults in a copy of the node agent, and shows that the twin for pods finds each.

A fault is found if its scenario, which agrees with the recorded answers without it, then has an unknown difference.
"""

import argparse
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from tests.lab import guard
from tests.lab.systems import require_linux
from tests.lab.upstream import SetupError
from tests.support.paths import ROOT
from tests.support.registry.server import RegistryServer
from tests.twin.pods import images
from tests.twin.pods.answers import RECORDED, Answers
from tests.twin.pods.scenario import written
from tests.twin.pods.stage import Stage, our_cluster
from tests.twin.pods.verdicts import Difference, judge


class Fault(NamedTuple):
    """A fault in one file of knode/pods: `old` occurs there once, and becomes `new`."""

    what: str
    scenario: str
    path: str
    old: str
    new: str


FAULTS = (
    Fault('a deleted pending pod gets no terminal phase', 'volumes: a missing ConfigMap',
          'phase.py', "if found == 'Pending' and ", 'if False and '),
    Fault('a pod succeeds if one container does', 'restarts: one of two containers fails',
          'phase.py', 'if any(r.exit_code for', 'if all(r.exit_code for'),
    Fault('runAsNonRoot accepts an image of root', 'security: runAsNonRoot and an image of root',
          'security.py', 'int(of_image) == 0', 'int(of_image) < 0'),
    Fault('dropping ALL drops no capability', 'security: root without capabilities',
          'security.py', 'kept.clear()', 'pass'),
    Fault('fsGroup leaves the modes of files', 'volumes: fsGroup widens the mode of a private key',
          'volumes/payload.py', 'self.mode | 0o440', 'self.mode'),
    Fault('the files of a ConfigMap are executable', 'commands: a script of a ConfigMap without a mode',
          'volumes/payload.py', 'fchmod(fd, file.mode)', 'fchmod(fd, file.mode | 0o111)'),
    Fault('a failed hook counts as passed', 'hooks: preStop fails',
          'hooks.py', '    if code:', '    if code < 0:'),
    Fault('a sleep hook does not sleep', 'hooks: preStop sleeps',
          'hooks.py', "float(hook['sleep']['seconds'])", '0'),
    Fault("the image's stop signal is ignored", "termination: the image's stop signal",
          'steps/image.py', 'signal_number(image.stop_signal)', "signal_number('SIGTERM')"),
    Fault('a start is reported at once', 'races: an early line is in the log when the pod is ready',
          'noticing.py', 'if is_young and ', 'if False and '),
)  # fmt: skip


def plant(fault: Fault, into: Path) -> None:
    """Make a checkout with the fault. Raises SetupError if the place to change is gone."""
    for package in ROOT.glob('k*/__init__.py'):
        shutil.copytree(package.parent, into / package.parent.name)
    file = into / 'knode' / 'pods' / fault.path
    text = file.read_text()
    if text.count(fault.old) != 1:
        raise SetupError(f'knode/pods/{fault.path} has changed; plant "{fault.what}" anew')
    file.write_text(text.replace(fault.old, fault.new))


def _unknown_differences(faults: Sequence[Fault], checkout: Path, registry: str) -> list[Difference]:
    answers = Answers.load(RECORDED)
    scenarios = [scenario for scenario in written() if any(fault.scenario == scenario.name for fault in faults)]
    with our_cluster('namespaces', answers.release, checkout) as kubeconfig:
        ours = Stage(kubeconfig, registry).observe(scenarios)
    verdicts = [judge('namespaces', s.name, answers.runs(s), ours[s.name]) for s in scenarios]
    return [difference for verdict in verdicts for difference in verdict.differences if not difference.known]


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser('scripts/twin planted', description=__doc__)
    parser.add_argument('--only', default='', metavar='WORD', help='faults whose description contains this')
    args = parser.parse_args(arguments)
    chosen = [fault for fault in FAULTS if args.only in fault.what]
    if not chosen:
        raise SetupError('no fault matches')
    require_linux('twin planted', 'for real pods')
    guard.begin('twin')
    missed = 0
    with RegistryServer(images.content()) as registry:
        if before := _unknown_differences(chosen, ROOT, registry.address):
            raise SetupError(f'a scenario differs without a fault: {before[0]}')
        print('| fault | found by | as a false green |\n|---|---|---|')
        for fault in chosen:
            with tempfile.TemporaryDirectory() as checkout:
                plant(fault, Path(checkout))
                found = _unknown_differences([fault], Path(checkout), registry.address)
            if not found:
                missed += 1
            green = 'yes' if any(difference.is_false_green for difference in found) else 'no'
            print(f'| {fault.what} | {fault.scenario if found else "NOT FOUND"} | {green} |', flush=True)
    print(f'\n{len(chosen) - missed} of {len(chosen)} found')
    return int(missed > 0)
