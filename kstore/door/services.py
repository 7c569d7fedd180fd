"""The handlers of etcd's methods, by the names of `kcore.etcd.methods`."""

from __future__ import annotations

from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kstore.door.core import Door, Handler


def handlers(door: Door) -> dict[str, Handler]:
    def leases(call: Call, request: pb.LeaseLeasesRequest) -> pb.LeaseLeasesResponse:
        found = [{'ID': lease.id} for lease in door.member.store.leases.all()]
        return pb.LeaseLeasesResponse(header=door.header(), leases=found)

    return {
        'Lease/LeaseLeases': leases,
    }
