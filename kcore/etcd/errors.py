"""etcd's errors: `raise errors.EMPTY_KEY()`. Clients recognise them by their exact text.

Source: etcd's api/v3rpc/rpctypes/error.go.
"""

from collections.abc import Callable
from functools import partial

from kcore.network.grpc.status import Code, GrpcError


def _error(code: Code, text: str) -> Callable[[], GrpcError]:
    return partial(GrpcError, code, f'etcdserver: {text}')


EMPTY_KEY = _error(Code.INVALID_ARGUMENT, 'key is not provided')
KEY_NOT_FOUND = _error(Code.INVALID_ARGUMENT, 'key not found')
VALUE_PROVIDED = _error(Code.INVALID_ARGUMENT, 'value is provided')
LEASE_PROVIDED = _error(Code.INVALID_ARGUMENT, 'lease is provided')
TOO_MANY_OPS = _error(Code.INVALID_ARGUMENT, 'too many operations in txn request')
COMPACTED = _error(Code.OUT_OF_RANGE, 'mvcc: required revision has been compacted')
FUTURE_REV = _error(Code.OUT_OF_RANGE, 'mvcc: required revision is a future revision')
NO_SPACE = _error(Code.RESOURCE_EXHAUSTED, 'mvcc: database space exceeded')
LEASE_NOT_FOUND = _error(Code.NOT_FOUND, 'requested lease not found')
LEASE_EXIST = _error(Code.FAILED_PRECONDITION, 'lease already exists')
LEASE_TTL_TOO_LARGE = _error(Code.OUT_OF_RANGE, 'too large lease TTL')
PEER_URL_EXIST = _error(Code.FAILED_PRECONDITION, 'Peer URLs already exists')
MEMBER_NOT_ENOUGH_STARTED = _error(
    Code.FAILED_PRECONDITION, 're-configuration failed due to not enough started members'
)
MEMBER_BAD_URLS = _error(Code.INVALID_ARGUMENT, 'given member URLs are invalid')
MEMBER_NOT_FOUND = _error(Code.NOT_FOUND, 'member not found')
MEMBER_NOT_LEARNER = _error(Code.FAILED_PRECONDITION, 'can only promote a learner member')
LEARNER_NOT_READY = _error(Code.FAILED_PRECONDITION, 'can only promote a learner member which is in sync with leader')
TOO_MANY_LEARNERS = _error(Code.FAILED_PRECONDITION, 'too many learner members in cluster')
REQUEST_TOO_LARGE = _error(Code.INVALID_ARGUMENT, 'request is too large')
REQUEST_TOO_MANY_REQUESTS = _error(Code.RESOURCE_EXHAUSTED, 'too many requests')
ROOT_USER_NOT_EXIST = _error(Code.FAILED_PRECONDITION, 'root user does not exist')
ROOT_ROLE_NOT_EXIST = _error(Code.FAILED_PRECONDITION, 'root user does not have root role')
USER_ALREADY_EXIST = _error(Code.FAILED_PRECONDITION, 'user name already exists')
USER_EMPTY = _error(Code.INVALID_ARGUMENT, 'user name is empty')
USER_NOT_FOUND = _error(Code.FAILED_PRECONDITION, 'user name not found')
ROLE_ALREADY_EXIST = _error(Code.FAILED_PRECONDITION, 'role name already exists')
ROLE_NOT_FOUND = _error(Code.FAILED_PRECONDITION, 'role name not found')
ROLE_EMPTY = _error(Code.INVALID_ARGUMENT, 'role name is empty')
AUTH_FAILED = _error(Code.INVALID_ARGUMENT, 'authentication failed, invalid user ID or password')
PERMISSION_NOT_GIVEN = _error(Code.INVALID_ARGUMENT, 'permission not given')
PERMISSION_DENIED = _error(Code.PERMISSION_DENIED, 'permission denied')
ROLE_NOT_GRANTED = _error(Code.FAILED_PRECONDITION, 'role is not granted to the user')
PERMISSION_NOT_GRANTED = _error(Code.FAILED_PRECONDITION, 'permission is not granted to the role')
AUTH_NOT_ENABLED = _error(Code.FAILED_PRECONDITION, 'authentication is not enabled')
INVALID_AUTH_TOKEN = _error(Code.UNAUTHENTICATED, 'invalid auth token')
INVALID_AUTH_MGMT = _error(Code.INVALID_ARGUMENT, 'invalid auth management')
NO_LEADER = _error(Code.UNAVAILABLE, 'no leader')
NOT_LEADER = _error(Code.FAILED_PRECONDITION, 'not leader')
LEADER_CHANGED = _error(Code.UNAVAILABLE, 'leader changed')
STOPPED = _error(Code.UNAVAILABLE, 'server stopped')
TIMEOUT = _error(Code.UNAVAILABLE, 'request timed out')
TIMEOUT_DUE_TO_CONNECTION_LOST = _error(Code.UNAVAILABLE, 'request timed out, possibly due to connection lost')
UNHEALTHY = _error(Code.UNAVAILABLE, 'unhealthy cluster')
CORRUPT = _error(Code.DATA_LOSS, 'corrupt cluster')
NOT_SUPPORTED_FOR_LEARNER = _error(Code.UNAVAILABLE, 'rpc not supported for learner')
BAD_LEADER_TRANSFEREE = _error(Code.FAILED_PRECONDITION, 'bad leader transferee')
DEADLINE_EXCEEDED = _error(Code.DEADLINE_EXCEEDED, 'context deadline exceeded')
