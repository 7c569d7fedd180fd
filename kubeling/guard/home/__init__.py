"""Gives a command of a test the user's home folder, in which only the kubeconfig is another file.

`cover` says which files are covered, and by which. `calls` answers the system calls that name them, for the filter of
`kubeling.guard.addresses`. Where that filter cannot be used, `links` makes a substitute for the home folder.
`kubeling.cluster.access.covered` runs a command in one of the two ways.

The invariant: whatever the command does to a covered file happens to its cover. The user's file is never written, moved
or mounted over, so no end of a process can leave it changed. See docs/test/own-cluster.md.
"""
