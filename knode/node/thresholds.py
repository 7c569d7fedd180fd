"""Signals and thresholds, and the kubelet's way of writing them: `memory.available<100Mi,nodefs.available<10%`.

Source: pkg/kubelet/eviction/api/types.go, pkg/kubelet/eviction/helpers.go ParseThresholdConfig.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from kcore.meta import quantity
from kcore.meta.times import parse_duration

CONDITION_OF_SIGNAL: Mapping[str, str] = {
    'memory.available': 'MemoryPressure',
    'nodefs.available': 'DiskPressure',
    'nodefs.inodesFree': 'DiskPressure',
    'imagefs.available': 'DiskPressure',
    'imagefs.inodesFree': 'DiskPressure',
    'pid.available': 'PIDPressure',
}
"""The node condition of each eviction signal. Images lie on the node's file system, so both have one condition."""
RESOURCE_OF_SIGNAL: Mapping[str, str] = {
    'memory.available': 'memory',
    'nodefs.available': 'ephemeral-storage',
    'nodefs.inodesFree': 'inodes',
    'imagefs.available': 'ephemeral-storage',
    'imagefs.inodesFree': 'inodes',
    'pid.available': 'pids',
}


@dataclass(frozen=True, slots=True)
class Amount:
    """A number of bytes, inodes or processes, or a fraction of the capacity."""

    absolute: int = 0
    share: float = 0.0

    def of(self, capacity: int) -> int:
        return int(self.share * capacity) if self.share else self.absolute


@dataclass(frozen=True, slots=True)
class Threshold:
    """An eviction threshold, which is met while the signal is below `least`."""

    signal: str
    least: Amount
    reclaim: Amount = Amount()
    """How far above `least` the signal must rise before the threshold is no longer met."""
    grace_s: float = 0.0
    """How long a soft threshold must be met before pods are evicted; 0 for a hard threshold."""


@dataclass(frozen=True, slots=True)
class SignalLevel:
    """The value of an eviction signal at one moment."""

    available: int
    capacity: int


def _amount(text: str) -> Amount:
    if text.endswith('%'):
        share = float(text[:-1]) / 100
        if not 0 < share < 1:
            raise ValueError(f'{text}: must be between 0% and 100%')
        return Amount(share=share)
    return Amount(quantity.value(text))


def _pairs(text: str, sign: str) -> dict[str, str]:
    found = {}
    for part in filter(None, (p.strip() for p in text.split(','))):
        signal, separator, value = part.partition(sign)
        if not separator or signal not in CONDITION_OF_SIGNAL:
            raise ValueError(f'{part!r}: must be SIGNAL{sign}VALUE with a signal of {", ".join(CONDITION_OF_SIGNAL)}')
        found[signal] = value
    return found


def parse_thresholds(hard: str, soft: str, soft_grace: str, reclaim: str) -> tuple[Threshold, ...]:
    """Parse the kubelet's four eviction flags. Raises ValueError."""
    back = {s: _amount(v) for s, v in _pairs(reclaim, '=').items()}
    graces = {s: parse_duration(v).total_seconds() for s, v in _pairs(soft_grace, '=').items()}
    found = [Threshold(s, _amount(v), back.get(s, Amount())) for s, v in _pairs(hard, '<').items()]
    for signal, value in _pairs(soft, '<').items():
        if not graces.get(signal):
            raise ValueError(f'{signal}: a soft threshold needs a grace period')
        found.append(Threshold(signal, _amount(value), back.get(signal, Amount()), graces[signal]))
    return tuple(found)
