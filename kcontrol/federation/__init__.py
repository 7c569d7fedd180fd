"""The hub of a federation. See docs/operate/federation.md.

`propagation` and `imports` decide from caches what each member should hold. Each `member` writes that through its own
queue, so a silent member delays no other. `membership` probes the members. `service` starts it all.

Irreversible: a member's copy is deleted if a read finds no template, or the cached placement has changed. Claims and
namespaces stay after a change of placement.
"""
