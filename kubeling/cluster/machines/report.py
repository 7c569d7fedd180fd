"""`kctl machines`: the overview as a table with warnings, or as JSON for monitoring.

The JSON has these fields:

- `serving` says whether an API server answers.
- `mayFail` is the number of further servers that may fail, or -1 without a majority.
- `summary` and `warnings` are the sentences below the table.
- `backup` has `ageSeconds` and `file` of this server's last backup, and the `error` of the last scheduled one.
- `machines` has the table's columns, the store member's `alarms` and the node's `conditions`. `certificateExpires`
  concerns a server's API server or an agent's node agent. `clockOffsetSeconds` says how far the machine's clock is
  ahead of this server's, to about a second.
"""

import asyncio
from dataclasses import dataclass
from typing import Any

import orjson

from kcore.columns import aligned
from kcore.contracts.machines import NETWORK_ANNOTATION
from kcore.contracts.private import machine_address
from kcore.env import Env
from kcore.meta.objects import Obj, annotations_of, condition_is, get_path
from kcore.meta.times import format_time, human_duration, parse_time
from kubeling.cluster.directory.backup_journal import Journal
from kubeling.cluster.machines import overview, split
from kubeling.cluster.machines.members import closed
from kubeling.cluster.machines.probe import Contact, probe
from kubeling.cluster.machines.upgrade import unit_warnings
from kubeling.cluster.machines.versions import Release
from kubeling.cluster.settings.layout import MachineLayout, host_and_port

COLUMNS = ('MACHINE', 'ADDRESS', 'STORE', 'API', 'MANAGER', 'NODE', 'PODS', 'NETWORK', 'VERSION', 'AGE')
PRESSURES = ('DiskPressure', 'MemoryPressure', 'PIDPressure')
CLOCK_WARNING_S = 60


@dataclass(frozen=True, slots=True)
class Report:
    found: overview.Overview
    contacts: dict[str, Contact]
    """The result of probing each machine's API server, or else its node agent."""
    env: Env

    def machines(self) -> list[dict[str, Any]]:
        """The machines as JSON objects. A value is None if it is unknown, or the machine has no such part."""
        return [self._machine(release) for release in self.found.releases()]

    def _machine(self, release: Release) -> dict[str, Any]:
        found = self.found
        name = release.machine
        server = found.roster.servers.get(name)
        node = found.nodes.get(name)
        contact = self.contacts.get(name, Contact())
        manager = 'leads' if name == found.manager else 'standby'
        if name in found.apis:
            api = 'ok'
        elif name in found.rivals:
            api = 'separate'
        else:
            api = 'unavailable'
        return {
            'machine': name,
            'role': 'server' if server else 'agent',
            'address': server.ip if server else machine_address(node or {}),
            'store': server and (self._store(name) if server.member else 'external'),
            'alarms': found.stores.get(name, {}).get('alarms', []),
            'api': server and api,
            'manager': manager if name in found.apis else None,
            'node': node and ('Ready' if condition_is(node, 'Ready') else 'NotReady'),
            'conditions': _conditions(node) if node else [],
            'pods': node and found.pods[name],
            'network': node and annotations_of(node).get(NETWORK_ANNOTATION),
            'version': release.version,
            'created': node and node['metadata']['creationTimestamp'],
            'certificateExpires': contact.expires and format_time(contact.expires),
            'clockOffsetSeconds': contact.clock_offset_s,
        }

    def _store(self, name: str) -> str:
        found = self.found
        if name in found.apart() | found.strangers:
            return 'refused'
        if name not in found.stores:
            return 'separate' if name in found.rivals else 'unreachable'
        if name == found.leader:
            return 'leader'
        if name in found.voting:
            return 'follower'
        return 'learner'

    def table(self) -> str:
        rows = []
        for one in self.machines():
            age = one['created'] and (self.env.clock.wall() - parse_time(one['created'])).total_seconds()
            cells = one | {
                'store': one['store'] and ','.join((one['store'], *one['alarms'])),
                'node': one['node'] and ','.join((one['node'], *one['conditions'])),
                'age': None if age is None else human_duration(age),
            }
            rows.append(tuple('-' if (cell := cells[c.lower()]) in (None, '') else str(cell) for c in COLUMNS))
        return aligned([COLUMNS, *rows])

    def warnings(self) -> list[str]:
        lines = [split.alarm(name) for name in sorted(self.found.rivals)]
        for name, contact in sorted(self.contacts.items()):
            offset = contact.clock_offset_s or 0
            if abs(offset) >= CLOCK_WARNING_S:
                how = 'ahead of' if offset > 0 else 'behind'
                lines.append(f'The clock of {name} is {human_duration(abs(offset))} {how} that of this server.')
        return lines


def _conditions(node: Obj) -> list[str]:
    cordoned = ['SchedulingDisabled'] if node['spec'].get('unschedulable') else []
    return [*(kind for kind in PRESSURES if condition_is(node, kind)), *cordoned]


async def _closed_agents(found: overview.Overview, env: Env) -> list[str]:
    ports = [
        (address[0], address[1] + offset)
        for node in found.nodes.values()
        if condition_is(node, 'Ready') and (address := agent_of(node))[1]
        for offset in range(2 if NETWORK_ANNOTATION in annotations_of(node) else 1)
    ]
    reasons = await asyncio.gather(*(closed(address, env) for address in ports))
    shut = (address for address, why in zip(ports, reasons, strict=True) if why)
    return [f'The node agent at {host_and_port(address)} cannot be reached from here.' for address in shut]


def agent_of(node: Obj) -> tuple[str, int]:
    """The address of a node's agent. The port is 0 if the node reports none."""
    return machine_address(node), get_path(node, 'status.daemonEndpoints.kubeletEndpoint.Port') or 0


async def show(layout: MachineLayout, env: Env, *, json: bool = False) -> bool:
    """Print the overview. Returns whether the cluster serves and is not split."""
    found = await overview.gather(layout, env)
    ports = {name: address for name, node in found.nodes.items() if (address := agent_of(node))[1]}
    ports |= {name: found.roster.api(server) for name, server in found.roster.servers.items()}
    contacts, shut = await asyncio.gather(
        asyncio.gather(*(probe(address, env) for address in ports.values())), _closed_agents(found, env)
    )
    report = Report(found, dict(zip(ports, contacts, strict=True)), env)
    journal = Journal.load(layout, env)
    warnings = [*report.warnings(), *shut, *unit_warnings(found, layout, env)]
    now = env.clock.wall()
    if json:
        age = round((now - parse_time(journal.succeeded)).total_seconds()) if journal.succeeded else None
        whole = {
            'serving': bool(found.apis),
            'mayFail': found.spare,
            'summary': found.tolerance(),
            'warnings': warnings,
            'backup': {'ageSeconds': age, 'file': journal.file or None, 'error': journal.error or None},
            'machines': report.machines(),
        }
        print(orjson.dumps(whole, option=orjson.OPT_INDENT_2).decode())
    else:
        notes = filter(None, (journal.summary(now), *(f'! {warning}' for warning in warnings)))
        print(report.table(), '', found.tolerance(), *notes, sep='\n')
    return bool(found.apis) and not found.rivals
