"""Constants that the agent shares with its shims. They stand apart so that the agent need not import the shim."""

SOCKET_FILE = 'shim.sock'
CONTAINER_VARIABLE = 'KUBELING_CONTAINER'
"""Environment variable that tells to which container a process belongs, wherever it ends up in the process tree."""
CONTROLLER_LIST = '.cgroups'
"""The file among a container's limit files that replaces /proc/cgroups."""
TERM_GRACE_S = 5.0
"""The containers' grace period when the shim itself gets SIGTERM."""
NODE_ROOT_FD = 200
"""The descriptor under which a shim keeps the mount namespace of its node's root directory."""
OF_KERNEL = ('/dev', '/proc', '/sys')
"""The kernel's file systems, which a node's root directory has from the machine."""
SHM = '/dev/shm'  # noqa: S108 — a mount path
OF_CSI = 'kubernetes.io~csi'
"""The directory among a pod's `volumes` there whose mounts belong to CSI drivers."""
UNOWNED_XATTR = 'user.kubeling.unowned'
"""The extended attribute of a directory whose files were written with one user id."""
UNOWNED_FOR_ROOT = 'trusted.kubeling.unowned'
"""`UNOWNED_XATTR` on a node that runs as the machine's root. No container can set it to get root's files."""
TRIAL_COMMAND = 'no-such-command-of-the-trial'
"""The command of a container that tries a sandbox. No such program exists, and the search for it is the last step of a
start. So an error that names it means that the sandbox works."""
TRACER_DIRECTORY = 'tracer'
"""The tracer's own directory inside the pod's."""
