"""The tests of containers that do not run on the tracing sandbox, by their reason. All others run on both sandboxes."""

EXCEPTIONS = {
    'a traced container cannot mount': (
        'test_csi.py',
        'test_volume_view.py',
        'test_a_privileged_container_may_mount',
        'test_a_sidecars_mount_in_an_empty_dir_reaches_the_containers_that_ask_for_it',
        'test_a_bidirectional_mount_of_the_machine_is_refused_with_advice',
        'test_mounts_pass_between_the_pods_of_a_node_also_after_its_agent_was_killed',
        'test_a_plugin_prepares_a_claim_and_undoes_that_after_its_last_pod_although_the_agent_dies',
    ),
    'a traced pod has no namespaces': (
        'test_a_pod_gets_the_machines_namespaces_that_it_asks_for_unless_its_node_is_private',
        'test_dev_shm_has_64_mib_and_runs_no_programs',
        'test_a_container_in_a_control_group_does_not_swap',
        'test_no_memory_of_a_pod_lies_in_the_machines_dev_shm',
    ),
    'a traced node runs no pod at the level `restricted`': ('test_confined.py',),
    'too slow to run a third time': (
        'test_a_build_that_is_killed_at_any_step_leaves_the_pod_of_the_earlier_image_running',
    ),
}
"""Files and functions of tests/processes/containers."""
