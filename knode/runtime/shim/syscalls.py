"""Numbers of the system calls that the shim and the image builder make, filter or trace.

Source: the kernel's asm/unistd_64.h (x86-64), asm-generic/unistd.h (aarch64) and linux/audit.h; a test compares them.
"""

from __future__ import annotations

import os

TABLE: dict[str, tuple[int, int | None]] = {
    'acct': (163, 89), 'add_key': (248, 217), 'bpf': (321, 280), 'chown': (92, None), 'clock_settime': (227, 112),
    'clone': (56, 220), 'clone3': (435, 435), 'delete_module': (176, 106), 'fanotify_init': (300, 262),
    'fchown': (93, 55), 'fchownat': (260, 54), 'finit_module': (313, 273), 'fsconfig': (431, 431),
    'fsmount': (432, 432), 'fsopen': (430, 430), 'fspick': (433, 433), 'get_mempolicy': (239, 236),
    'init_module': (175, 105), 'io_uring_enter': (426, 426), 'io_uring_register': (427, 427),
    'io_uring_setup': (425, 425), 'ioperm': (173, None), 'iopl': (172, None), 'kcmp': (312, 272),
    'kexec_file_load': (320, 294), 'kexec_load': (246, 104), 'keyctl': (250, 219), 'lchown': (94, None),
    'mbind': (237, 235), 'migrate_pages': (256, 238), 'mount': (165, 40), 'mount_setattr': (442, 442),
    'move_mount': (429, 429), 'move_pages': (279, 239), 'open_by_handle_at': (304, 265), 'open_tree': (428, 428),
    'openat2': (437, 437), 'perf_event_open': (298, 241), 'pidfd_getfd': (438, 438), 'pidfd_open': (434, 434),
    'pivot_root': (155, 41), 'process_madvise': (440, 440), 'quotactl': (179, 60), 'quotactl_fd': (443, 443),
    'reboot': (169, 142), 'request_key': (249, 218), 'seccomp': (317, 277), 'set_mempolicy': (238, 237),
    'setdomainname': (171, 162), 'setfsgid': (123, 152), 'setfsuid': (122, 151), 'setgid': (106, 144),
    'setgroups': (116, 159), 'sethostname': (170, 161), 'setns': (308, 268), 'setregid': (114, 143),
    'setresgid': (119, 149), 'setresuid': (117, 147), 'setreuid': (113, 145), 'settimeofday': (164, 170),
    'setuid': (105, 146), 'swapoff': (168, 225), 'swapon': (167, 224), 'sysfs': (139, None), 'syslog': (103, 116),
    'umount2': (166, 39), 'unshare': (272, 97), 'uselib': (134, None), 'userfaultfd': (323, 282), 'ustat': (136, None),
    'vhangup': (153, 58),
    'close_range': (436, 436),
    'capget': (125, 90), 'capset': (126, 91), 'close': (3, 57), 'fstat': (5, 80), 'getegid': (108, 177),
    'geteuid': (107, 175), 'getgid': (104, 176), 'getpid': (39, 172), 'getresgid': (120, 150), 'getresuid': (118, 148),
    'getsockopt': (55, 209), 'gettid': (186, 178), 'getuid': (102, 174), 'lstat': (6, None), 'newfstatat': (262, 79),
    'prctl': (157, 167), 'process_vm_readv': (310, 270), 'process_vm_writev': (311, 271), 'ptrace': (101, 117),
    'stat': (4, None), 'statx': (332, 291),
    'access': (21, None), 'creat': (85, None), 'faccessat': (269, 48), 'faccessat2': (439, 439), 'fsetxattr': (190, 7),
    'getgroups': (115, 158), 'lsetxattr': (189, 6), 'mkdir': (83, None), 'mkdirat': (258, 34), 'mknod': (133, None),
    'mknodat': (259, 33), 'open': (2, None), 'openat': (257, 56), 'setxattr': (188, 5), 'symlink': (88, None),
    'symlinkat': (266, 36), 'landlock_create_ruleset': (444, 444), 'landlock_restrict_self': (446, 446),
}  # fmt: skip
"""Name → (x86-64, aarch64); None: that architecture has no such call."""
AUDIT_ARCHES = (0xC000003E, 0xC00000B7)

AARCH64 = os.uname().machine == 'aarch64'
AUDIT_ARCH = AUDIT_ARCHES[AARCH64]
NUMBERS = {name: number for name, row in TABLE.items() if (number := row[AARCH64]) is not None}
"""The system call numbers of this machine's architecture, by name."""
NAMES = {number: name for name, number in NUMBERS.items()}
