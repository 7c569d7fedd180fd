"""The fixtures of the tests in this folder."""

from pathlib import Path

import pytest

from tests.support.clusters import port_bases
from tests.support.containers.fixtures import (
    loopback_machine,
    loopback_pods,
    machine,
    pods,
    private_machine,
    private_pods,
    user,
)
from tests.support.containers.traced import EXCEPTIONS

__all__ = [
    'loopback_machine',
    'loopback_pods',
    'machine',
    'pods',
    'port_bases',
    'private_machine',
    'private_pods',
    'user',
]

FOR_EACH_USER = (
    'test_no_container_reaches_a_marker',
    'test_a_run_of_a_dockerfile_reaches_no_marker',
    'test_exec_finds_the_files_name_user_and_processes_of_the_container',
    'test_root_of_a_container_has_the_usual_capabilities_and_no_way_to_settings_or_devices',
    'test_a_restricted_security_context_holds_for_exec_too',
    'test_terminals_have_a_name_and_a_type',
    'test_an_entry_point_below_an_init_gets_the_user_that_it_switches_to',
    'test_the_summary_has_memory_processes_and_network_of_a_pod',
    'test_a_privileged_init_container_sets_sysctls_of_the_machine_only_under_root',
    'test_a_secret_at_run_secrets_fails_only_the_stand_ins_whose_images_link_var_run',
    'test_a_pod_gets_ids_of_its_own_under_root_and_a_clear_refusal_with_one_id',
    'test_replicas_on_one_port_all_serve_and_a_silent_pod_stays_unready',
    'test_only_root_formats_and_mounts_a_disk_which_keeps_its_files',
    'test_a_container_that_is_not_root_is_refused_what_a_kubelet_refuses_it',
)
"""The tests whose expectations depend on the user. CI runs each other test for one of the three."""
IN_THE_TWIN = (
    'test_a_read_only_root_includes_the_files_of_containerd_but_not_that_of_the_kubelet',
    'test_dev_shm_has_64_mib_and_runs_no_programs',
    'test_a_script_without_an_interpreter_line_starts_and_exits',
)
"""The tests whose scenarios the twin of pods plays as root."""


def _has_a_user(item):
    return item.path.parent == Path(__file__).parent and 'user' in item.fixturenames


def _fits_its_sandbox(item):
    if not _has_a_user(item):
        return True
    if item.callspec.params['user'] != 'traced':
        return item.path.name != 'test_tracing.py'
    return not any(item.path.name in names or item.originalname in names for names in EXCEPTIONS.values())


def pytest_collection_modifyitems(items):
    items[:] = filter(_fits_its_sandbox, items)
    for item in filter(_has_a_user, items):
        if item.originalname in IN_THE_TWIN and item.callspec.params['user'] == 'root':
            item.add_marker(pytest.mark.repetition)
        elif item.originalname not in FOR_EACH_USER:
            item.add_marker(pytest.mark.repetition('user'))
