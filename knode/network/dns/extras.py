"""Records a gap when a name has resolved that would not resolve on Kubernetes."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kclient.informer import Informer
from kcore.contracts.components import package_behind
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import Gap
from kcore.meta.addresses import pod_ips
from kcore.meta.objects import Obj, is_pod_finished, spec_of
from knode.network.dns.names import Extra, Names
from knode.network.dns.zone import Answer
from knode.node.linux.loopback import AddressMap, AddressMarks, is_marked

ADDRESS_INDEX = 'resolver-address'
NODE = 'node'
"""Stands for the addresses of a pod with `hostNetwork`, which can send a query before its status has them."""
CASES = {
    Extra.MACHINE: (Gap.CONNECTIONS, 'It leads to your machine only here. Run the server in the cluster.'),
    Extra.NODE: (Gap.BUILT_IN_FEATURES, "Pods resolved the name of a node. Without a DNS record, use the node's IP."),
    Extra.PAST_HOSTS: (Gap.CONNECTIONS, "CoreDNS would stop at the Corefile's `hosts`. Add `fallthrough` to it."),
    Extra.WITHOUT_PLUGIN: (Gap.CONNECTIONS, 'Its block of the Corefile lacks the plugin `kubernetes`. Add it.'),
}
WRONG_POLICY = (
    'A pod resolved it whose dnsPolicy does not use cluster DNS. '
    'Use ClusterFirst, or with hostNetwork ClusterFirstWithHostNet.'
)


def _sources(pod: Obj) -> Iterable[str]:
    return (NODE,) if spec_of(pod).get('hostNetwork') else pod_ips(pod)


def _live_sources(pod: Obj) -> Iterable[str]:
    """Index function of pods: the addresses from which a pod can send queries."""
    return () if is_pod_finished(pod) or package_behind(pod) else _sources(pod)


def _mark(real: str) -> str:
    return f'dns-outsider/{real}'


class Outsiders:
    """The addresses of the pods that ask the cluster's name server only because they cannot reach the machine's.

    The pods with `hostNetwork` share an address, which counts only if all of them are such pods.
    """

    def __init__(
        self,
        pods: Informer,
        is_outsider: Callable[[Obj], bool],
        node_addresses: Callable[[], Iterable[str]],
        traced: tuple[AddressMap, AddressMarks] | None = None,
    ) -> None:
        """pods: this node's. traced: given on a traced node, whose pods' queries go to any agent of the machine."""
        self._pods = pods
        self._is_outsider = is_outsider
        self._node_addresses = node_addresses
        self._traced = traced
        self._addresses: set[str] = set()
        pods.store.add_indexer(ADDRESS_INDEX, _live_sources)
        pods.on_change(self._on_pod)

    def __contains__(self, client: str) -> bool:
        return is_marked(_mark(client)) if self._traced else client in self._addresses

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        for source in {*_sources(old or {}), *_sources(new or {})}:
            sharing = [*self._pods.store.by_index(ADDRESS_INDEX, source)]
            counts = bool(sharing) and all(map(self._is_outsider, sharing))
            for address in self._node_addresses() if source == NODE else (source,):
                self._set(address, counts=counts)

    def _set(self, address: str, *, counts: bool) -> None:
        if self._traced:
            addresses, marks = self._traced
            (marks.add if counts else marks.discard)(_mark(addresses.real(address)))
        else:
            (self._addresses.add if counts else self._addresses.discard)(address)


class ExtraNames:
    """Judges the queries that have got records."""

    def __init__(self, names: Names, outsiders: Outsiders, gaps: GapRecorder) -> None:
        self._names = names
        self._outsiders = outsiders
        self._gaps = gaps

    def on_resolved(self, name: str, kind: str, answer: Answer | None, client: str) -> None:
        """answer: that of `Names.answer`."""
        for extra in self._names.extras(name, kind, answer):
            self._gaps.record_case(*CASES[extra], f'Name {name}')
        if self._names.is_of_cluster(name) and client in self._outsiders:
            self._gaps.record_case(Gap.CONNECTIONS, WRONG_POLICY, f'Name {name}')
