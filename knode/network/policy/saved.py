"""Writes the permits of the node's pods to files. None is synced, because a power cut also ends the pods."""

from pathlib import Path

import structlog

from kcore.env import Disk
from kcore.ip import IPV4, IPRange
from kcore.statefile import Damaged, read_state, write_state
from knode.node.linux.permits import EGRESS, INGRESS, Permits, PermitsByPod, permits_from_json
from knode.node.linux.policies import file_name

log = structlog.get_logger('knode.policy')

FILE = 'egress.json'
VERSION = 1


class SavedEgress:
    """The egress permits, which the agent checks itself, for an agent that starts without the API.

    The kernel keeps all other rules. Without a valid file, the new agent relays nothing for pods until the API answers.
    """

    def __init__(self, disk: Disk, data_dir: Path) -> None:
        self._disk = disk
        self._path = data_dir / FILE
        self._written: PermitsByPod | None = None

    def load(self) -> PermitsByPod | None:
        try:
            state = read_state(self._disk, self._path)
        except FileNotFoundError:
            return None
        except (Damaged, OSError) as e:
            log.error('pods get no egress until the API server answers, which replaces the saved file', err=str(e))
            return None
        if state.get('version') != VERSION:
            return None
        egress: dict[str, Permits] = {}
        for addresses, listed in state['groups']:
            egress |= dict.fromkeys(addresses, permits_from_json(listed))
        return egress

    async def save(self, egress: PermitsByPod) -> None:
        if egress != self._written:
            self._written = None
            try:
                await self._disk.offload(self._write, egress)
                self._written = egress
            except OSError as e:
                log.warning('egress rules not saved', err=str(e))
                self._disk.remove(self._path)  # older rules may permit more

    def _write(self, egress: PermitsByPod) -> None:
        groups: dict[Permits, list[str]] = {}
        for address, permits in egress.items():
            groups.setdefault(permits, []).append(address)
        state = {'version': VERSION, 'groups': [(addresses, [*permits]) for permits, addresses in groups.items()]}
        write_state(self._disk, self._path, state, sync=False)


class PolicyFiles:
    """What a traced node has in place of a `Firewall`: the files that `knode.node.linux.policies` reads."""

    def __init__(self, disk: Disk, folder: Path, pods: IPRange) -> None:
        """pods: the node's podCIDR. The files of other addresses belong to other nodes. Raises OSError."""
        self._disk = disk
        self._folder = folder
        self._written: dict[str, Permits | None] = {}
        """The permits in each file of this node; None if an earlier agent has written it."""
        for name in disk.listdir(folder):
            address = name.partition('-')[0]
            if IPV4.is_address(address) and IPV4.address(address) in pods:
                self._written[name] = None

    async def update(self, ingress: PermitsByPod, egress: PermitsByPod) -> None:
        """Put these permits in force. Raises OSError."""
        wanted = {file_name(pod, INGRESS): permits for pod, permits in ingress.items()}
        wanted |= {file_name(pod, EGRESS): permits for pod, permits in egress.items()}
        if wanted != self._written:
            await self._disk.offload(self._write, wanted)

    def _write(self, wanted: dict[str, Permits]) -> None:
        self._disk.mkdir(self._folder)
        for name, permits in wanted.items():
            if self._written.get(name) != permits:
                write_state(self._disk, self._folder / name, {'permits': [*permits]}, sync=False)
                self._written[name] = permits
        for name in self._written.keys() - wanted.keys():
            self._disk.remove(self._folder / name)
            del self._written[name]
