"""Refuses to load etcd's services into a running member of another release, as after `pip install -U`.

They use the member's internals, which differ between releases. The check runs at the import, because a member of 0.5.0
makes none itself. The error becomes the status of the client's call, on which etcd's clients try another member.
"""

from __future__ import annotations

from kcore.network.grpc.status import Code, GrpcError
from kcore.replaced_files import are_replaced

if are_replaced():
    raise GrpcError(Code.UNAVAILABLE, "kstore: another release was installed; restart this member to serve etcd's API")
