"""The hub of a federation. See docs/operate/federation.md.

`propagation` and `imports` decide from caches what each member should hold. Each `member` writes that through its own
queue, so a silent member delays no other. `membership` probes the members. `service` starts it all.
"""
