"""The metrics of a member. Their names are etcd's where the meaning is the same."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric

from kcore import metrics
from kcore.buckets import Buckets
from kcore.etcd import CLUSTER_VERSION
from kcore.loop_metrics import LoopCollector
from kcore.network.grpc.calls import GrpcServer
from kstore import __version__
from kstore.member.member import Member

if TYPE_CHECKING:
    from kstore.etcdapi.dispatch import Dispatcher

_GRPC_LABELS = ('grpc_type', 'grpc_service', 'grpc_method')


def render(member: Member, server: GrpcServer, dispatcher: Dispatcher | None, *, prefixes: bool) -> bytes:
    """The text for a scraper. prefixes: with the use of space by prefix, which shows parts of keys. Raises Stopped."""
    registry = CollectorRegistry()
    ProcessCollector(registry=registry)
    registry.register(LoopCollector())
    registry.register(MemberCollector(member, server, dispatcher, prefixes=prefixes))
    return metrics.render(registry)


class MemberCollector:
    """Reads the figures at scrape time: serving a request costs nothing extra."""

    def __init__(self, member: Member, server: GrpcServer, dispatcher: Dispatcher | None, *, prefixes: bool) -> None:
        self._member = member
        self._server = server
        self._dispatcher = dispatcher
        self._prefixes = prefixes

    def collect(self) -> Iterable[Metric]:
        status = self._member.status()
        backend = self._member.fsm.engine.backend
        streams, slow = self._dispatcher.watch_figures() if self._dispatcher else (0, 0)
        gauges = {
            'etcd_server_has_leader': ('1 while a leader is known', int(status['leader'] != 0)),
            'etcd_server_is_leader': ('1 on the leader', int(status['role'] == 'leader')),
            'etcd_server_proposals_committed_total': ('Log index known to be committed', status['commit_index']),
            'etcd_server_proposals_applied_total': ('Log index applied', status['applied_index']),
            'etcd_server_proposals_pending': ('Requests under way', self._member.tickets.inflight),
            'etcd_mvcc_db_total_size_in_bytes': ('Bytes of the state on disk', backend.size_bytes),
            'etcd_mvcc_db_total_size_in_use_in_bytes': ('Bytes of it in use', backend.used_bytes),
            'etcd_debugging_mvcc_current_revision': ('Revision of the store', status['revision']),
            'etcd_debugging_mvcc_compact_revision': ('Oldest readable revision', status['compacted']),
            'etcd_debugging_mvcc_watcher_total': ('Watches', status['watches']),
            'etcd_debugging_mvcc_watch_stream_total': (
                'Watch streams, and native connections with watches',
                streams + sum(len(c.watches) > 0 for c in self._member.connections),
            ),
            'etcd_debugging_mvcc_slow_watcher_total': (
                'Watches that still read history',
                slow + sum(c.watches.slow for c in self._member.connections),
            ),
            'etcd_server_quota_backend_bytes': ('Quota of the state, 0 for none', status['quota_bytes']),
            'etcd_server_is_learner': ('1 on a learner', int(status['member'] in status['learners'])),
            'etcd_server_id': ('Member id', status['member']),
            'kstore_alarms': ('Alarms raised here: see `python -m kstore alarm`', len(status['alarms'])),
            'kstore_durable_index': ('Log index that the state on disk holds', status['durable_index']),
            'kstore_connections': ('Open connections', status['connections']),
            'kstore_leases': ('Live leases', status['leases']),
            'kstore_sessions': ('Clients remembered for exactly-once', status['sessions']),
            'kstore_term': ('Raft term', status['term']),
        }
        for name, (text, value) in gauges.items():
            yield GaugeMetricFamily(name, text, value)
        version = GaugeMetricFamily('etcd_server_version', 'What runs here', labels=['server_version'])
        version.add_metric([__version__], 1)
        cluster = GaugeMetricFamily('etcd_cluster_version', "The release of etcd's API", labels=['cluster_version'])
        cluster.add_metric([CLUSTER_VERSION.rpartition('.')[0]], 1)
        yield from (version, cluster)
        yield from self._counters()
        yield _histogram(
            'etcd_disk_wal_fsync_duration_seconds',
            'Writing and syncing a batch of the log',
            self._member.node.writer.syncs,
        )
        yield _histogram(
            'etcd_disk_backend_commit_duration_seconds', 'Bringing the state to the disk', self._member.flusher.commits
        )
        yield from self._peers(status)
        yield from self._calls()
        if self._prefixes:
            yield from self._by_prefix()
        yield from self._phases()

    def _counters(self) -> Iterable[Metric]:
        member = self._member
        counters = {
            'kstore_hash_checks': ('Comparisons without a difference', member.verifier.checks),
            'etcd_debugging_mvcc_events': ('Events given to watches', member.hub.events),
            'etcd_server_leader_changes_seen': ('Changes of leader seen', member.leader_changes),
            'etcd_server_proposals_failed': (
                'Requests given up for want of a leader or of its answer',
                member.router.failed,
            ),
            'etcd_server_read_indexes_failed': ('Linearizable reads given up', member.barrier.failed),
            'etcd_network_client_grpc_received_bytes': ("Bytes from etcd's clients", self._server.bytes_received),
            'etcd_network_client_grpc_sent_bytes': ("Bytes to etcd's clients", self._server.bytes_sent),
        }
        for name, (text, value) in counters.items():
            yield CounterMetricFamily(name, text, value)

    def _calls(self) -> Iterable[Metric]:
        started = CounterMetricFamily('grpc_server_started', 'Calls begun', labels=_GRPC_LABELS)
        handled = CounterMetricFamily('grpc_server_handled', 'Calls ended', labels=(*_GRPC_LABELS, 'grpc_code'))
        dispatcher = self._dispatcher
        if dispatcher is not None:
            for route in dispatcher.routes.values():
                labels = dispatcher.labels(route.method.name)
                if route.started:
                    started.add_metric(labels, route.started)
                for code, count in route.endings.items():
                    handled.add_metric((*labels, code.text), count)
        return started, handled

    def _peers(self, status: dict[str, Any]) -> Iterable[Metric]:
        active = GaugeMetricFamily('etcd_network_active_peers', '1 while linked', labels=['Local', 'Remote'])
        sent = CounterMetricFamily('etcd_network_peer_sent_bytes', 'Bytes sent to each peer', labels=['To'])
        for peer in sorted(self._member.peers.addresses):
            active.add_metric([str(status['member']), str(peer)], self._member.peers.up(peer))
            sent.add_metric([str(peer)], self._member.peers.sent_bytes(peer))
        return active, sent

    def _by_prefix(self) -> Iterable[Metric]:
        keys = GaugeMetricFamily('kstore_prefix_keys', 'Live keys of the biggest prefixes', labels=['prefix'])
        size = GaugeMetricFamily('kstore_prefix_bytes', 'Bytes of their key-values', labels=['prefix'])
        for use in self._member.usage.recent():
            name = use.prefix.decode('utf-8', 'backslashreplace') or '(others)'
            keys.add_metric([name], use.keys)
            size.add_metric([name], use.bytes)
        return keys, size

    def _phases(self) -> Iterable[Metric]:
        tracer = self._member.tracer
        if tracer is None:
            return
        seconds = CounterMetricFamily('kstore_write_phase_seconds', 'Where writes spend their time', labels=['phase'])
        for phase, total in tracer.seconds.items():
            seconds.add_metric([phase], total)
        yield seconds
        yield CounterMetricFamily('kstore_writes_traced', 'Writes that this is the time of', tracer.requests)


def _histogram(name: str, text: str, found: Buckets) -> Metric:
    return HistogramMetricFamily(name, text, buckets=found.form(), sum_value=found.total)
