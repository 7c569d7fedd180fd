"""Every verb of `etcdctl help` that talks to a server gives the same output and exit code for etcd and for us.

Ids, ports, sizes and times are masked. `check perf` and `check datascale` take minutes, and are run by hand.
"""

import asyncio
import re
import shlex

import pytest

from tests.lab.waiting import until
from tests.support.kstore.standalone.members import Members, etcdctl, spawn_etcdctl

pytestmark = pytest.mark.needs('etcd')

# `< TEXT` is standard input. `| N` interrupts the command after N lines. `until` repeats a command until it succeeds.
TABLE = r"""
put a 1
put a 2 --prev-kv
put b < from standard input
put missing --ignore-value
put c 3 --lease=1234
get a
get a --rev=2 -w fields
get "" --prefix --keys-only --sort-by=MODIFY --order=DESCEND
get a --from-key --limit=1 --consistency=s -w json
get a --rev=99
txn < value("a") = "2"\n\nput t yes\nget a\n\nput t no\n\n
txn < mod("a") > "99"\n\nput t yes\n\ndel t\n\n
txn < \nput d 1\nput d 2\n\n\n
del b --prev-kv
del nothing --prefix
watch a --rev=1 --prev-kv | 8
endpoint hashkv
compaction 3 --physical
compaction 3
get a --rev=2
watch a --rev=1
endpoint hashkv --rev=4
endpoint health
endpoint status
lease grant 600
put leased 1 --lease={lease}
lease timetolive {lease} --keys
lease keep-alive {lease} --once
lease list
lease revoke {lease}
lease revoke {lease}
lease timetolive {lease}
lease keep-alive {lease}
lock mutex echo held
elect throne me | 2
alarm list
alarm disarm
defrag
snapshot save {dir}/file
snapshot status {dir}/file
snapshot restore {dir}/file --data-dir={dir}/restored
mirror
member list
member add b --learner --peer-urls={b_peer}
member add c --learner --peer-urls=http://127.0.0.1:2
member promote {b}
member list
move-leader {b}
join
until member promote {b}
member promote {b}
member update {b} --peer-urls={b_peer},http://127.0.0.1:9
member update {b} --peer-urls={a_peer}
member list
until endpoint health --cluster
move-leader {b}
until move-leader {a} --endpoints={b_client}
until member remove {b}
member remove {b}
role add root
role add reader
role add reader
role grant-permission reader read a --prefix
role grant-permission reader readwrite w
role get reader
role list
user add ann:first
user add root:secret
user passwd ann --interactive=false < second\n
user grant-role root root
user grant-role ann reader
user grant-role ann nothing
user get ann --detail
user list
auth enable
auth status --user=root:secret
get a
get a --user=ann:first
get a --user=ann:second
put a 3 --user=ann:second
member add c --learner --peer-urls=http://127.0.0.1:2 --user=ann:second
defrag --user=ann:second
auth disable --user=root:secret
role revoke-permission reader w
user revoke-role ann reader
role delete reader
user delete ann
user delete ann
"""
DIVERGENCE = (
    'defrag --user=ann:second',
    1,
    'Failed to defragment etcd member[{a_client}] (etcdserver: permission denied)\n',
)
"""etcd's Maintenance service refuses with the status Unknown: see kstore/__init__.py."""
BY_HAND = {'check datascale', 'check perf'}
WITHOUT_SERVER = ('completion', 'help', 'migrate', 'version')
MASKS = {
    r'took = \S+': 'took = TIME',
    r'remaining\(\d+s\)': 'remaining(TIME)',
    r'"(cluster_id|member_id|raft_term|ClusterID|MemberID|RaftTerm)" ?: ?\d+': r'\1',
    r'cluster +[0-9a-f]+\b': 'cluster ID',
    r'3\.\d+\.\d+, [\d.]+ .?B, (\w+, \w+), \d+, \d+, \d+': r'VERSION, SIZE, \1, TERM, INDEX, INDEX',
    r'(?m)^[0-9a-f]+, (\d+), \d+, [\d.]+ .?B$': r'HASH, \1, ROWS, SIZE',
    r'throne/[0-9a-f]+': 'throne/LEASE',
    r'(?m)^\d{4}-\d\d-\d\dT.*\n': '',
    r'(b=\{b_peer\}),(a=\{a_peer\})': r'\2,\1',
    r' +': ' ',
}


class Side:
    """Runs the rows against one store."""

    def __init__(self, members: Members) -> None:
        self.members = members
        self.names = {f'{name}_{kind}': members.url(name, kind) for name in 'ab' for kind in ('client', 'peer')}
        self.names['dir'] = str(members.directory)

    async def play(self) -> list[tuple[str, int, str]]:
        await self.members.start('a', '--bcrypt-cost=4')
        self.names['a'] = f'{(await self.members.listed("a"))["a"].ID:x}'
        results = []
        for row in TABLE.strip().splitlines():
            results.append((row, *await self._row(row)))
            print(self.members.directory.name, *map(repr, results[-1]))
        return results

    async def _row(self, row: str) -> tuple[int, str]:
        if row == 'join':
            await self.members.start('b', self.members.cluster(*'ab'), '--initial-cluster-state=existing')
            return 0, ''
        if row == 'mirror':
            return await self._mirror()
        command, _, text = row.removeprefix('until ').partition(' < ')
        command, _, lines = command.partition(' | ')
        argv = shlex.split(command.format(**self.names))
        if '--endpoints' not in command:
            argv.insert(0, f'--endpoints={self.names["a_client"]}')
        if lines:
            code, output = await _first_lines(argv, int(lines))
        elif row.startswith('until '):  # etcd refuses for five seconds after a member has connected
            code, output = await until(lambda: etcdctl(*argv), lambda result: result[0] == 0, every_s=1.0)
        else:
            code, output = await etcdctl(*argv, stdin=text.replace(r'\n', '\n').encode())
        return code, self._masked(output, is_unordered=row.startswith(('member list', 'until endpoint')))

    async def _mirror(self) -> tuple[int, str]:
        url = self.names['a_client']
        mirror = await spawn_etcdctl(f'--endpoints={url}', 'make-mirror', '--prefix=a', '--dest-prefix=copy/', url)
        try:
            return await until(lambda: etcdctl(f'--endpoints={url}', 'get', 'copy/'), lambda r: r[1], every_s=0.3)
        finally:
            mirror.kill()
            await mirror.communicate()

    def _masked(self, output: str, *, is_unordered: bool) -> str:
        for name, pattern in (('lease', r'lease (\w+) granted with TTL\(600s\)\n'), ('b', r'Member +(\w+) added')):
            found = re.match(pattern, output)
            if found:
                self.names[name] = found[1]
        for name, value in self.names.items():
            output = re.sub(rf'(?<!\w){re.escape(value)}\b', f'{{{name}}}', output)
        for pattern, replacement in MASKS.items():
            output = re.sub(pattern, replacement, output)
        return ''.join(sorted(output.splitlines(True))) if is_unordered else output


async def _first_lines(argv: list[str], count: int) -> tuple[int, str]:
    child = await spawn_etcdctl(*argv)
    lines = [await child.stdout.readline() for _ in range(count)]
    child.terminate()  # a background job inherits an ignored SIGINT, and Go keeps it so
    await child.communicate()
    return child.returncode, b''.join(lines).decode()


async def test_each_row_gives_the_same_output_and_exit_code(members: Members, etcds: Members):
    theirs, ours = await asyncio.gather(Side(etcds).play(), Side(members).play())
    assert [(mine, other) for mine, other in zip(ours, theirs, strict=True) if mine not in (other, DIVERGENCE)] == []


async def test_the_table_has_every_verb():
    listing = (await etcdctl('help'))[1].partition('COMMANDS:')[2].partition('OPTIONS:')[0]
    verbs = {line.strip().partition('\t')[0] for line in listing.strip().splitlines()}
    rows = [f'{row.removeprefix("until ")} ' for row in TABLE.replace('mirror', 'make-mirror').splitlines()]
    missing = {verb for verb in verbs if not any(row.startswith(f'{verb} ') for row in rows)}
    assert {verb for verb in missing if not verb.startswith(WITHOUT_SERVER)} == BY_HAND
