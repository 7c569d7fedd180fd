"""The tracer that gives a pod users and file permissions on a node that has one user id.

The kernel keeps the pod's namespaces, mounts, programs and network. The tracer only judges calls and notes owners, with
the handlers and rules of `knode.runtime.tracer`. Each line imports only later ones.

- `service` is the tracer's process, and `engine` follows the threads.
- `calls` has the filters that select calls, and the table of their handlers.
- `files`, `ids` and `peers` have the handlers that differ from those of the tracing sandbox.
- `mounts` knows who owns the files of each mount, and `procfs` those of /proc.
- `threads` is what a handler sees, and `view` finds a thread's files.

`knode.runtime.shim.one_id` decides from when a container is traced.
"""
