"""etcd's Auth service. Changes are commands of `kstore.state.auth`, and reads pass the read barrier.

Source: etcd 3.5, server/etcdserver/v3_server.go and apply_auth.go.
"""

import base64
import contextlib
import secrets
from collections.abc import Callable
from functools import partial
from typing import Any

import structlog

from kcore.etcd import errors
from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kcore.network.grpc.status import Code, GrpcError
from kstore.command import Action, Caller
from kstore.errors import StoreError
from kstore.etcdapi.core import EtcdApi, Handler
from kstore.etcdapi.passwords import Passwords

log = structlog.get_logger('kstore.etcdapi')

_NO_PASSWORD = 'auth: authentication failed, password was given for no password user'  # noqa: S105 — a message
_PLAIN_CHANGES: dict[str, Callable[[Any], tuple[Any, ...]]] = {
    'AuthEnable': lambda r: ('enable',),
    'AuthDisable': lambda r: ('disable',),
    'UserDelete': lambda r: ('delete user', r.name),
    'UserGrantRole': lambda r: ('grant role', r.user, r.role),
    'UserRevokeRole': lambda r: ('revoke role', r.name, r.role),
    'RoleAdd': lambda r: ('add role', r.name),
    'RoleDelete': lambda r: ('delete role', r.role),
    'RoleRevokePermission': lambda r: ('revoke permission', r.role, r.key, r.range_end),
}


class AuthService:
    def __init__(self, api: EtcdApi) -> None:
        self._api = api
        self._auth = api.member.fsm.auth
        self._passwords = Passwords(api.member.config.bcrypt_cost)
        api.when_closed(self._passwords.close)

    def handlers(self) -> dict[str, Handler]:
        return {
            **{f'Auth/{name}': partial(self._plain_change, change) for name, change in _PLAIN_CHANGES.items()},
            'Auth/Authenticate': self._authenticate,
            'Auth/AuthStatus': self._status,
            'Auth/UserAdd': self._add_user,
            'Auth/UserChangePassword': self._change_password,
            'Auth/UserGet': self._get_user,
            'Auth/UserList': self._list_users,
            'Auth/RoleGet': self._get_role,
            'Auth/RoleList': self._list_roles,
            'Auth/RoleGrantPermission': self._grant_permission,
        }

    async def _authenticate(self, call: Call, request: pb.AuthenticateRequest) -> pb.AuthenticateResponse:
        await self._api.up_to_date()
        while self._auth.enabled:
            user = self._auth.accounts.users.get(request.name)
            if user is not None and user.password is None:
                raise GrpcError(Code.UNKNOWN, _NO_PASSWORD)
            if user is None or not await self._passwords.matches(call.client, request.password, user.password or b''):
                log.warning('login refused', user=request.name[:100])
                raise errors.AUTH_FAILED()
            if not self._auth.accounts.secret:
                await self._api.write(None, Action.AUTH, 'offer secret', secrets.token_bytes(32))
                await self._api.up_to_date()
            if self._auth.accounts.secret and self._auth.accounts.users.get(request.name) == user:
                token = self._api.callers.issue(Caller(request.name, user.since))
                return pb.AuthenticateResponse(header=self._api.header(), token=token)
        raise errors.AUTH_NOT_ENABLED()

    # -- changes -------------------------------------------------------------------------------------------------

    async def _change(self, call: Call, *change: Any) -> bytes:
        """Replicate a change of auth, and wait until this member has applied it, for the client's next request."""
        (revision,) = await self._api.write(call, Action.AUTH, *change)
        with contextlib.suppress(StoreError):  # the change is made all the same
            await self._api.up_to_date()
        return self._api.header_field(revision)

    async def _plain_change(self, change: Callable[[Any], tuple[Any, ...]], call: Call, request: Any) -> bytes:
        return await self._change(call, *change(request))

    async def _add_user(self, call: Call, request: pb.AuthUserAddRequest) -> bytes:
        await self._require_root(call)  # before the hash, which a stranger must not make us compute
        password = None if request.options.no_password else await self._passwords.hash(call.client, request.password)
        return await self._change(call, 'add user', request.name, password)

    async def _change_password(self, call: Call, request: pb.AuthUserChangePasswordRequest) -> bytes:
        await self._require_root(call)
        if request.password:
            return await self._change(
                call, 'set password', request.name, await self._passwords.hash(call.client, request.password)
            )
        try:
            hashed = base64.b64decode(request.hashedPassword, validate=True)
        except ValueError:
            raise GrpcError(Code.UNKNOWN, _NO_PASSWORD) from None
        return await self._change(call, 'set password', request.name, hashed)

    async def _grant_permission(self, call: Call, request: pb.AuthRoleGrantPermissionRequest) -> bytes:
        if not request.HasField('perm'):
            await self._require_root(call)
            raise errors.PERMISSION_NOT_GIVEN()
        perm = request.perm
        return await self._change(call, 'grant permission', request.name, perm.permType, perm.key, perm.range_end)

    # -- reads ---------------------------------------------------------------------------------------------------

    async def _status(self, call: Call, _: object) -> pb.AuthStatusResponse:
        await self._require_root(call)
        accounts = self._auth.accounts
        return pb.AuthStatusResponse(
            header=self._api.header(), enabled=accounts.enabled, authRevision=accounts.revision
        )

    async def _get_user(self, call: Call, request: pb.AuthUserGetRequest) -> pb.AuthUserGetResponse:
        await self._api.up_to_date()
        caller = self._api.caller(call)
        if caller is None or caller.name != request.name:
            self._auth.check_root(caller)
        return pb.AuthUserGetResponse(header=self._api.header(), roles=self._auth.user(request.name).roles)

    async def _list_users(self, call: Call, _: object) -> pb.AuthUserListResponse:
        await self._require_root(call)
        return pb.AuthUserListResponse(header=self._api.header(), users=sorted(self._auth.accounts.users))

    async def _get_role(self, call: Call, request: pb.AuthRoleGetRequest) -> pb.AuthRoleGetResponse:
        await self._api.up_to_date()
        caller = self._api.caller(call)
        user = self._auth.accounts.users.get(caller.name) if caller else None
        if user is None or request.role not in user.roles:
            self._auth.check_root(caller)
        found = [{'permType': p.kind, 'key': p.key, 'range_end': p.end} for p in self._auth.role(request.role)]
        return pb.AuthRoleGetResponse(header=self._api.header(), perm=found)

    async def _list_roles(self, call: Call, _: object) -> pb.AuthRoleListResponse:
        await self._require_root(call)
        return pb.AuthRoleListResponse(header=self._api.header(), roles=sorted(self._auth.accounts.roles))

    async def _require_root(self, call: Call) -> None:
        await self._api.up_to_date()
        self._auth.check_root(self._api.caller(call))
