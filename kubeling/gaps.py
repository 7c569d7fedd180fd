"""The report of what a run did not check, for `kctl cluster run`, pytest and `kctl cluster status`.

The components record these gaps; see `kcore.contracts.gaps`. A run also judges the clusters that its command starts.
They learn of it from their environment, and copy their gaps into a directory of the run, its *collection*.
"""

import tempfile
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from kcore.contracts import gaps
from kcore.contracts.gaps import PODS_KEPT, REFUSED_VARIABLE, Gap, outer_collection, refused_outside
from kcore.env import Disk
from kcore.statefile import Damaged

HEADLINE = 'These things were not checked, so what passes here can fail on Kubernetes (kctl help strict):'
FEATURES_HEADLINE = 'These features are built in here. Make sure that your Kubernetes cluster has them:'
TRACED = 'The pods were traced, which is no isolation (kctl help containers).'
"""Ends the summary of a traced run. Tracing explains many gaps, but is none itself."""
UNCHECKED = 123
"""The exit code of a strict run whose command has passed, but whose clusters left something unchecked."""
_COMPONENT_FOLDERS = ('node-*/', 'api-*/', 'manager-*/', 'manager-*/ingress-*/', 'simulator-*/')


class Explanation(NamedTuple):
    fact: str
    remedy: str = ''
    """Empty for a gap that groups several cases, each of which has its own."""


_CONTROL_GROUPS = 'Run real images as root or under systemd, outside a container.'
EXPLANATIONS: Mapping[Gap, Explanation] = {
    Gap.SIMULATED_PODS: Explanation(
        'pods became ready without running their images',
        'Use `kctl cluster run --pods process` or the fixture `local_cluster`; on a Mac, inside a Linux container.',
    ),
    Gap.STAND_INS: Explanation(
        'a stand-in ran in place of the image', 'Use --image-sources registry, or `kctl image load`.'
    ),
    Gap.FILE_PERMISSIONS: Explanation(
        'the owners and modes of files were not enforced',
        "Install the package uidmap. The pod's or the node's Events have the cause.",
    ),
    Gap.NETWORK_POLICIES: Explanation(
        'NetworkPolicies were not enforced', 'Run real images, or annotate the pod with kubeling.dev/network: own.'
    ),
    Gap.CPU_LIMITS: Explanation('CPU limits were not enforced', _CONTROL_GROUPS),
    Gap.MEMORY_LIMITS: Explanation('memory limits were checked only once a second', _CONTROL_GROUPS),
    Gap.SECURITY_CONTEXT: Explanation(
        'a part of the securityContext had no effect', "The pod's Events name it; test it on Kubernetes."
    ),
    Gap.ISOLATION: Explanation(
        "pods shared the machine's network, processes or paths", 'Use a machine that allows namespaces or tracing.'
    ),
    Gap.DEVICES: Explanation(
        "a part of a device's CDI file or its readOnly was ignored", "The pod's Events name it; test it on Kubernetes."
    ),
    Gap.REMOVED_VERSIONS: Explanation(
        'custom resources or their field managers had a version that their definition no longer has',
        'Rewrite all objects and their managedFields before you remove their version.',
    ),
    Gap.LOCAL_IMAGES: Explanation("pods ran images that Kubernetes' nodes could not get in that way"),
    Gap.POD_EXTRAS: Explanation('pods relied on something that they get only here'),
    Gap.VOLUMES: Explanation('volumes allowed more than on Kubernetes'),
    Gap.CONNECTIONS: Explanation('names or connections worked that fail on Kubernetes'),
    Gap.INGRESS: Explanation('the ingress served what ingress-nginx refuses or changes'),
    Gap.API_REQUESTS: Explanation('the API server accepted what Kubernetes refuses'),
}


def parse_names(texts: Iterable[str]) -> frozenset[Gap]:
    """Parse the values of an option that accepts gaps. Each has names with commas between them. Raises ValueError."""
    names = {name.strip() for text in texts for name in text.split(',')} - {''}
    unknown = sorted(names - set(Gap))
    if unknown:
        raise ValueError(f'no gap is named "{unknown[0]}"; there are {", ".join(Gap)}')
    return frozenset(map(Gap, names))


def new_collection(parent: Path | None = None) -> Path:
    """Create a collection. Within another run it lies in that one's instead of `parent`, so that both see its gaps."""
    return Path(tempfile.mkdtemp(prefix='kubeling-gaps-', dir=outer_collection() or parent))


@dataclass(slots=True)
class GapReport:
    """The gaps of some nodes. The fields hold only plain values, so that they can be sent to another process."""

    pods: dict[str, list[str]] = field(default_factory=dict)
    """Examples of pods, by the name of their gap."""
    errors: list[str] = field(default_factory=list)
    """The reasons why the report may be incomplete."""
    traced: bool = False
    """Whether any of the pods was traced."""
    cases: dict[str, dict[str, str]] = field(default_factory=dict)
    """By the name of their gap: the cases, each with an example."""

    def add_cluster(self, disk: Disk, data: Path, *, since: float = 0.0) -> None:
        """Add the gaps of the components in a data directory, except those from before the time `since`."""
        for component in sorted(folder for pattern in _COMPONENT_FOLDERS for folder in data.glob(pattern)):
            try:
                stored = gaps.load(disk, component)
            except (OSError, Damaged) as e:
                self.errors.append(str(e))
                continue
            for gap, found in stored.items():
                if found.time >= since:
                    self.add(GapReport({gap.value: found.pods}, traced=found.traced, cases={gap.value: found.cases}))

    def add_collection(self, disk: Disk, collection: Path) -> None:
        """Add the gaps of the clusters that a run's command has started."""
        if not disk.exists(collection):
            self.errors.append(f'{collection} was deleted')
        for folder in sorted(collection.glob('**/')):
            self.add_cluster(disk, folder)

    def add(self, other: GapReport) -> None:
        for name, pods in other.pods.items():
            self.pods[name] = sorted({*self.pods.get(name, ()), *pods})[:PODS_KEPT]
        for name, cases in other.cases.items():
            self.cases[name] = cases | self.cases.get(name, {})
        self.errors += other.errors
        self.traced |= other.traced

    def unaccepted(self, accepted: Collection[Gap]) -> list[Gap]:
        """The gaps for which a strict run fails."""
        return [gap for gap in EXPLANATIONS if gap in self.pods and gap not in accepted]

    def lines(self, accepted: Collection[Gap] = ()) -> list[str]:
        """A headline, and the lines of each gap that is not accepted; nothing if there is none."""
        lines = [line for gap in self.unaccepted(accepted) for line in (self._line(gap), *self._case_lines(gap))]
        lines += [f'  There may be further gaps: {error}.' for error in self.errors]
        return [HEADLINE, *lines] if lines else []

    def feature_lines(self, accepted: Collection[Gap] = ()) -> list[str]:
        """A headline, and a line for each built-in feature that was used; nothing if none was."""
        lines = [] if Gap.BUILT_IN_FEATURES in accepted else self._case_lines(Gap.BUILT_IN_FEATURES)
        return [FEATURES_HEADLINE, *lines] if lines else []

    def _line(self, gap: Gap) -> str:
        pods = self.pods[gap]
        fact, remedy = EXPLANATIONS[gap]
        if not pods:
            return f'  {gap}: {fact}.'
        examples = ', '.join(pods[: PODS_KEPT - 1])
        if len(pods) >= PODS_KEPT:
            examples += ' and more'
        return f'  {gap}: {fact} ({examples}). {remedy}'

    def _case_lines(self, gap: Gap) -> list[str]:
        return sorted(f'    {subject}: {case}' for case, subject in self.cases.get(gap, {}).items())


@dataclass(slots=True)
class GapPolicy:
    """What the user has said about gaps."""

    is_strict: bool = False
    accepted: frozenset[Gap] = frozenset()

    @property
    def _refused(self) -> frozenset[Gap]:
        """The gaps for which this run fails, or one around it."""
        return refused_outside() | {gap for gap in EXPLANATIONS if self.is_strict and gap not in self.accepted}

    @property
    def refuses_stand_ins(self) -> bool:
        return Gap.STAND_INS in self._refused

    def variables(self) -> dict[str, str]:
        """The environment variables that make a new cluster follow this policy."""
        if not self.is_strict:
            return {}
        return {
            REFUSED_VARIABLE: ','.join(sorted(self._refused)),
            'KNODE_REFUSE_STAND_INS': str(self.refuses_stand_ins).lower(),
        }

    def fails(self, report: GapReport) -> bool:
        return self.is_strict and bool(report.lines(self.accepted))

    def summary(self, report: GapReport, accept_option: str) -> list[str]:
        """The lines for the end of a run. accept_option: the name of the option that accepts gaps."""
        lines = report.lines(self.accepted)
        if lines and report.traced:
            lines.append(TRACED)
        if self.fails(report):
            names = ','.join(report.unaccepted(self.accepted))
            advice = f' To accept them, add {accept_option}={names}' if names else ''
            lines.append(f'A strict run fails for these gaps.{advice}')
        return [*report.feature_lines(self.accepted), *lines]


@dataclass(slots=True)
class ProcessGaps:
    """What the test clusters of this process share with the program that runs them, such as pytest."""

    policy: GapPolicy = field(default_factory=GapPolicy)
    report: GapReport = field(default_factory=GapReport)
    """The gaps of all clusters that have ended."""


TEST_CLUSTERS = ProcessGaps()
