"""The sandbox that needs no privilege: it runs processes in an image by tracing their system calls.

Each line imports only later ones. All stand on `kcore.tracing`.

- `handle` is the interface, and `service` the tracer's process.
- `engine` follows the pod's containers, and `dispatch` turns the table into a filter and a pod's handlers.
- `confinement` says which files the kernel is to allow a container, by Landlock.
- `calls` is the table. It has a row for each system call that does not simply go to the kernel.
- `processes`, `sockets` and `files` have the handlers.
- `threads` is what a handler sees: a thread with its process, container and pod.
- `pid_namespace` says which process is a container's process 1.
- `loader` puts a program into a process, and `filesystem` is the model of a container's files.

docs/develop/internals.md follows an `open` through these parts, and CONTRIBUTING.md shows how to serve one more call.
"""
