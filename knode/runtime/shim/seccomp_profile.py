"""The seccomp profile that `RuntimeDefault` stands for.

Source: seccomp(2); containerd contrib/seccomp/seccomp_default.go for which capability admits which call. That profile
lists what is allowed. This one lists what is denied, and also denies every call newer than the list.
"""

import errno
from collections.abc import Sequence

from kcore.tracing.seccomp import ERRNO, NEW_NAMESPACES, answer_if_any, answer_newer, build_filter, filter_rule

NEVER = -1
SYS_ADMIN = 21
NEEDS = {
    NEVER: 'add_key keyctl request_key kexec_load kexec_file_load swapon swapoff userfaultfd uselib ustat sysfs '
    'move_pages migrate_pages io_uring_setup io_uring_enter io_uring_register pivot_root',
    2: 'open_by_handle_at',  # DAC_READ_SEARCH
    16: 'init_module finit_module delete_module',  # SYS_MODULE
    17: 'iopl ioperm',  # SYS_RAWIO
    19: 'kcmp pidfd_getfd process_madvise',  # SYS_PTRACE
    20: 'acct',  # SYS_PACCT
    SYS_ADMIN: 'mount umount2 open_tree move_mount fsopen fsconfig fsmount fspick mount_setattr unshare setns bpf '
    'perf_event_open fanotify_init quotactl quotactl_fd sethostname setdomainname syslog',
    22: 'reboot',  # SYS_BOOT
    23: 'get_mempolicy set_mempolicy mbind',  # SYS_NICE
    25: 'settimeofday clock_settime',  # SYS_TIME
    26: 'vhangup',  # SYS_TTY_CONFIG
    34: 'syslog',  # SYSLOG
    38: 'perf_event_open',  # PERFMON
    39: 'bpf',  # BPF
}
"""Capability → the calls that it admits."""
NEWEST = 466
"""The last call of Linux 6.13. Numbers of the x32 ABI lie above it, too."""


def default_profile(capabilities: Sequence[int]) -> bytes:
    denied = ERRNO | errno.EPERM
    missing = ERRNO | errno.ENOSYS
    admitted = {call for capability in capabilities for call in NEEDS.get(capability, '').split()}
    rules = [
        answer_newer(NEWEST, missing),
        filter_rule(set(' '.join(NEEDS.values()).split()) - admitted, denied),
    ]
    if SYS_ADMIN not in capabilities:
        rules += [
            filter_rule(['clone3'], missing),  # a filter cannot read its flags; C libraries fall back to clone
            answer_if_any('clone', 0, NEW_NAMESPACES, denied),
        ]
    return build_filter(*rules, foreign=missing)
