"""The status that etcd would give for each error of the store."""

from collections.abc import Callable

from kcore.etcd import errors
from kcore.network.grpc.calls import Call
from kcore.network.grpc.status import Code, GrpcError
from kstore import errors as ours

_STATUS: dict[type[Exception], Callable[[], GrpcError]] = {
    ours.Compacted: errors.COMPACTED,
    ours.Corrupt: errors.CORRUPT,
    ours.FutureRevision: errors.FUTURE_REV,
    ours.KeyNotFound: errors.KEY_NOT_FOUND,
    ours.LeaseExists: errors.LEASE_EXIST,
    ours.LeaseNotFound: errors.LEASE_NOT_FOUND,
    ours.NoLeader: errors.NO_LEADER,
    ours.NoSpace: errors.NO_SPACE,
    ours.NotLeader: errors.LEADER_CHANGED,
    ours.Overloaded: errors.REQUEST_TOO_MANY_REQUESTS,
    ours.SessionExpired: errors.TIMEOUT,
    ours.Stopped: errors.STOPPED,
    ours.Timeout: errors.TIMEOUT,
    ours.TooLarge: errors.REQUEST_TOO_LARGE,
    ours.Unreachable: errors.TIMEOUT_DUE_TO_CONNECTION_LOST,
}
_DENIALS = {
    str(status()).removeprefix('etcdserver: '): status
    for status in (
        errors.INVALID_AUTH_MGMT,
        errors.INVALID_AUTH_TOKEN,
        errors.PERMISSION_DENIED,
        errors.PERMISSION_NOT_GRANTED,
        errors.ROLE_ALREADY_EXIST,
        errors.ROLE_EMPTY,
        errors.ROLE_NOT_FOUND,
        errors.ROLE_NOT_GRANTED,
        errors.ROOT_ROLE_NOT_EXIST,
        errors.ROOT_USER_NOT_EXIST,
        errors.USER_ALREADY_EXIST,
        errors.USER_EMPTY,
        errors.USER_NOT_FOUND,
    )
}
"""etcd's status for each message of a `Denied` error. The messages are etcd's own."""


def end_at_stop(call: Call) -> None:
    """End an endless call when this member stops, with a status at which etcd's clients resume it at another."""
    call.when_draining(lambda: call.end(errors.STOPPED()))


def status_of(error: Exception) -> GrpcError | None:
    """The status for a StoreError; None for any other exception."""
    known = _STATUS.get(type(error))
    if known:
        return known()
    if isinstance(error, ours.Denied) and str(error) in _DENIALS:
        return _DENIALS[str(error)]()
    if isinstance(error, ours.StoreError):
        code = Code.INVALID_ARGUMENT if isinstance(error, ours.BadRequest) else Code.UNKNOWN
        return GrpcError(code, f'etcdserver: {error}')
    return None
