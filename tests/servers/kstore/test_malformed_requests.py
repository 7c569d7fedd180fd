"""A member refuses the malformed requests of its own protocol, and does not take its own bugs for such requests."""

import asyncio
import contextlib
import traceback
from collections.abc import AsyncIterator, Iterator

import pytest

from kstore.client.calls import REPEATABLE
from kstore.command import Action, Command
from kstore.errors import BadRequest
from kstore.member.admin import Admin
from kstore.member.router import Router
from kstore.wire import OK, Hello, Op, Role, frame, pack, unpack
from tests.lab.waiting import WITHIN_S
from tests.support.kstore.fixtures import LocalStores

REQUEST_ID = 7
PUT = Command(Action.PUT, [b'/a', b'1'], client=1, sequence=1).encode()
REQUESTS = (
    [Op.RANGE, b'/a', b'/b', 0, 0, 0],
    [Op.WRITE, PUT, b'/a'],
    [Op.WATCH, 1, b'/w', b'/x', 0, 0],
    [Op.PROGRESS, 1],
    [Op.UNWATCH, 1],
    [Op.KEEPALIVE, 1],
    [Op.LEASE_TTL, 1],
    [Op.LEASES],
    [Op.STATUS],
    [Op.REVISION],
    [Op.HASH, 0],
    [Op.SNAPSHOT, 0],
    [Op.DEFRAG],
    [Op.USAGE, b'/', 1],
    [Op.CANCEL, 1],
    [Op.ADMIN, 'add', 9, '127.0.0.1:1'],
    [Op.ADMIN, 'update', 1, '127.0.0.1:1'],
    [Op.ADMIN, 'promote', 1],
    [Op.ADMIN, 'remove', 1],
    [Op.ADMIN, 'move-leader', 1],
)
"""A well-formed request of each operation that a client may send."""
BETWEEN_MEMBERS = {Op.ALARMS, Op.ASK_TERM, Op.CONFIRM_TERM}
WRONG_VALUES = (True, 1.0, 'text', [1], {1: 1})
"""No field of a request takes one of these. The first two compare equal to 1."""


@contextlib.asynccontextmanager
async def connected(store: LocalStores) -> AsyncIterator:
    """A function that sends one request and returns its result's code. Unlike a client, it never tries again."""
    reader, writer = await asyncio.open_connection(*store.endpoints[0])

    async def receive() -> list:
        length = int.from_bytes(await reader.readexactly(4))
        return unpack(await reader.readexactly(length))

    async def code_of(*request: object) -> int:
        writer.write(frame(pack([REQUEST_ID, *request])))
        async with asyncio.timeout(WITHIN_S):
            while True:  # the member also sends notices of its leader
                number, code, *_ = await receive()
                if number == REQUEST_ID:
                    return code

    with contextlib.closing(writer):
        writer.write(Hello(Role.CLIENT, 0, 0).encode())
        await asyncio.wait_for(receive(), WITHIN_S)  # the member's hello
        yield code_of


def malformed_variants(request: list) -> Iterator[list]:
    yield [*request, *[0] * 20]
    if len(request) > 1:
        yield request[:1]
    for at in range(len(request)):
        for value in WRONG_VALUES:
            yield [*request[:at], value, *request[at + 1 :]]


def raise_type_error(*_: object, **__: object) -> None:
    raise TypeError('a planted bug')


def test_the_table_has_a_request_of_each_operation():
    listed = {op for op, *_ in REQUESTS}
    assert set(Op) - BETWEEN_MEMBERS == listed, 'add a well-formed request to REQUESTS in this file'


async def test_each_operation_has_a_handler_and_each_one_for_the_leader_is_served_there_and_may_be_repeated(
    stores, monkeypatch
):
    for_leader = set()
    submit = Router.submit

    def note_and_submit(router, op, *arguments, **options):
        for_leader.add(Op(op))
        submit(router, op, *arguments, **options)

    store = await stores(1)
    await (await store.client()).put(b'/ready', b'')
    monkeypatch.setattr(Router, 'submit', note_and_submit)
    async with connected(store) as code_of:
        for op, *arguments in REQUESTS:
            if op == Op.ADMIN:  # these rows would change the membership
                continue
            code = await code_of(op, *arguments)
            in_member = '`services` in kstore/member/member.py, or its case in the `serve` that is listed there'
            place = in_member if op in for_leader else '_HANDLERS in kstore/member/requests.py'
            assert code != BadRequest.code, f'{op.name} is refused: it lacks its entry in {place}'
    assert for_leader == set(REPEATABLE), 'correct REPEATABLE in kstore/client/calls.py'


async def test_each_wrong_type_and_number_of_arguments_is_refused_on_a_connection_that_stays_open(stores):
    async with connected(await stores(1)) as code_of:
        for request in REQUESTS:
            for variant in malformed_variants(request):
                assert await code_of(*variant) == BadRequest.code, variant
        assert await code_of(Op.WRITE, PUT) == OK


@pytest.mark.parametrize('member', [True, 3.0])
async def test_a_value_that_only_compares_equal_to_an_id_removes_no_member(stores, member):
    client = await (await stores(3)).client()
    with pytest.raises(BadRequest, match='a member id must be an integer'):
        await client.member_remove(member)
    assert (await client.status())['voters'] == [1, 2, 3]


@pytest.mark.parametrize(('verb', 'member'), [('add', 9), ('update', 1)])
async def test_a_port_of_thousands_of_digits_does_not_end_the_leader(stores, verb, member):
    async with connected(await stores(1)) as code_of:
        assert await code_of(Op.ADMIN, verb, member, '127.0.0.1:' + '1' * 5000) == BadRequest.code
        assert await code_of(Op.WRITE, PUT) == OK


async def test_a_type_error_in_a_handler_closes_the_connection_and_is_reported(stores, monkeypatch):
    reported = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: reported.append(str(context['exception'])))
    async with connected(await stores(1)) as code_of:
        monkeypatch.setattr(Router, 'submit', raise_type_error)
        with pytest.raises(asyncio.IncompleteReadError):
            await code_of(Op.WRITE, PUT)
    assert reported == ['a planted bug']


async def test_a_type_error_in_a_membership_change_ends_the_member(stores, monkeypatch):
    store = await stores(1)
    monkeypatch.setattr(Admin, '_member_ids', raise_type_error)
    async with connected(store) as code_of:
        with pytest.raises(asyncio.IncompleteReadError):
            await code_of(Op.ADMIN, 'remove', 2)
    with pytest.raises(ExceptionGroup) as raised:
        await store.ended(1)
    assert 'TypeError: a planted bug' in ''.join(traceback.format_exception(raised.value))
