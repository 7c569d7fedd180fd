"""The service `grpc.health.v1.Health`. Source: grpc/doc/health-checking.md."""

from kcore import protobuf
from kcore.network.grpc.status import Code, GrpcError

CHECK = b'/grpc.health.v1.Health/Check'
WATCH = b'/grpc.health.v1.Health/Watch'
SERVING = 1
SERVICE_UNKNOWN = 3
REQUEST_BYTES_MAX = 4096


def answer(path: bytes, request: bytes) -> bytes:
    """The reply of a server that is healthy as a whole, and names no single service. Raises GrpcError."""
    try:
        is_unknown = len(request) > REQUEST_BYTES_MAX or bool(protobuf.by_number(request).get(1))
    except protobuf.ProtobufError as e:
        raise GrpcError(Code.INTERNAL, f'grpc: error unmarshalling request: {e}') from None
    if is_unknown and path == CHECK:
        raise GrpcError(Code.NOT_FOUND, 'unknown service')
    return protobuf.message((1, SERVICE_UNKNOWN if is_unknown else SERVING))
