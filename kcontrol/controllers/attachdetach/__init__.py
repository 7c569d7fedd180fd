"""Attach and detach: VolumeAttachments for the volumes of drivers that need them.

Irreversible: a volume is detached after a read of the Node with its `volumesInUse`. One that is for a single node is
attached only if no attachment is cached, and a read does not find the last one that was requested.
"""
