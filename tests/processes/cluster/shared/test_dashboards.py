"""Every metric that kubernetes-mixin queries of a component is exported, or declared in docs/reference/divergences.md.

The names are those in the mixin's `alerts/`, `rules/` and `dashboards/` at commit aa38e2b, without Windows.
"""

import re
from fnmatch import fnmatch

from kcontrol.metrics import Metrics
from kcore.metrics import render
from tests.support.clusters import LocalCluster
from tests.support.paths import ROOT

PROCESS = 'kubernetes_build_info process_cpu_seconds_total process_resident_memory_bytes go_goroutines'
CLIENT = 'rest_client_requests_total rest_client_request_duration_seconds'
QUEUES = 'workqueue_adds_total workqueue_depth workqueue_queue_duration_seconds'
API_SERVER = f"""{PROCESS} {QUEUES} aggregator_unavailable_apiservice aggregator_unavailable_apiservice_total
    apiserver_client_certificate_expiration_seconds apiserver_request_sli_duration_seconds
    apiserver_request_terminations_total apiserver_request_total"""
MANAGER = f"""{PROCESS} {CLIENT} {QUEUES} scheduler_pod_scheduling_sli_duration_seconds
    scheduler_scheduling_algorithm_duration_seconds scheduler_scheduling_attempt_duration_seconds
    scheduler_volume_scheduling_duration_seconds"""
KUBELET = f"""{PROCESS} {CLIENT} kubelet_certificate_manager_client_expiration_renew_errors
    kubelet_certificate_manager_client_ttl_seconds kubelet_certificate_manager_server_ttl_seconds
    kubelet_cgroup_manager_duration_seconds kubelet_evictions kubelet_node_config_error kubelet_node_name
    kubelet_pleg_relist_duration_seconds kubelet_pleg_relist_interval_seconds kubelet_pod_start_duration_seconds
    kubelet_pod_worker_duration_seconds kubelet_running_containers kubelet_running_pods
    kubelet_runtime_operations_duration_seconds kubelet_runtime_operations_errors_total kubelet_runtime_operations_total
    kubelet_server_expiration_renew_errors kubelet_volume_stats_available_bytes kubelet_volume_stats_capacity_bytes
    kubelet_volume_stats_inodes kubelet_volume_stats_inodes_free kubelet_volume_stats_inodes_used
    kubelet_volume_stats_used_bytes storage_operation_duration_seconds storage_operation_errors_total
    volume_manager_total_volumes kubeproxy_network_programming_duration_seconds
    kubeproxy_sync_proxy_rules_duration_seconds"""
CADVISOR = """container_cpu_cfs_periods_total container_cpu_cfs_throttled_periods_total
    container_cpu_usage_seconds_total container_fs_reads_bytes_total container_fs_reads_total
    container_fs_writes_bytes_total container_fs_writes_total container_memory_cache container_memory_rss
    container_memory_swap container_memory_usage_bytes container_memory_working_set_bytes
    container_network_receive_bytes_total container_network_receive_packets_dropped_total
    container_network_receive_packets_total container_network_transmit_bytes_total
    container_network_transmit_packets_dropped_total container_network_transmit_packets_total"""


def undeclared(queried: str, exposition: str) -> set[str]:
    declared = re.findall(r'`([a-z]+_[a-z_]*\*?)`', (ROOT / 'docs/reference/divergences.md').read_text())
    missing = set(queried.split()) - set(re.findall(r'^# TYPE (\S+)', exposition, re.MULTILINE))
    return {name for name in missing if not any(fnmatch(name, pattern) for pattern in declared)}


def test_api_server_and_node_agent_export_what_the_mixin_queries(cluster: LocalCluster) -> None:
    node = '/api/v1/nodes/node-1/proxy/metrics'
    for path, queried in (('/metrics', API_SERVER), (node, KUBELET), (f'{node}/cadvisor', CADVISOR)):
        exposition = cluster.kubectl('get', '--raw', path).stdout
        assert not undeclared(queried, exposition)
        assert ('rest_client_requests_total{' in exposition) == (path == node)


def test_controller_manager_and_scheduler_export_what_the_mixin_queries() -> None:
    assert not undeclared(MANAGER, render(Metrics().registry).decode())
