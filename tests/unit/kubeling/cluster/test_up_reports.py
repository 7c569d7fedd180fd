"""`up` does not wait for components that refuse their settings, and finds those that crash again and again."""

import asyncio
import json
import os
import traceback

import pytest

from kubeling.cluster.lifecycle.readiness import ClusterError, Reports
from kubeling.cluster.reports.crashes import Crashes


@pytest.mark.parametrize('program', [b'', b'manager-1: '])
async def test_a_refused_flag_ends_the_wait_while_the_supervisor_runs(program):
    ours, theirs = os.pipe()
    reports = Reports(ours)
    async with asyncio.TaskGroup() as group, asyncio.timeout(20):
        group.create_task(reports.read())
        os.write(theirs, b'died manager-1 %b--scheduler-config x: No such file\n' % program)
        with pytest.raises(ClusterError):
            await reports.until_ready({'manager-1'}, 1)
        os.close(theirs)
    assert reports.trouble({'manager-1'}) == 'manager-1: --scheduler-config x: No such file'


async def test_the_wait_ends_only_once_too_many_members_have_damaged_data():
    ours, theirs = os.pipe()
    reports = Reports(ours)
    members = {'store-1', 'store-2', 'store-3'}
    async with asyncio.TaskGroup() as group, asyncio.timeout(20):
        group.create_task(reports.read())
        os.write(theirs, b'died store-1 a bad checksum\ndamaged store-1\ndied store-2 signal 9\nready store-3\n')
        await reports.until_ready(members, 1)
        os.write(theirs, b'ready store-2\n')
        await reports.until_ready(members, 2)
        os.write(theirs, b'died store-4 a bad checksum\ndamaged store-4\n')
        with pytest.raises(ClusterError):
            await reports.until_ready({'store-1', 'store-4', 'store-3'}, 2)
        os.close(theirs)


async def test_an_upstream_program_that_keeps_ending_ends_the_wait():
    ours, theirs = os.pipe()
    reports = Reports(ours)
    async with asyncio.TaskGroup() as group, asyncio.timeout(20):
        group.create_task(reports.read())
        os.write(theirs, b'died kube-apiserver-1 signal 11\ndied kube-scheduler-1 signal 9\n' * 4)
        os.write(theirs, b'ready kube-scheduler-1\n')
        await reports.until_ready({'kube-scheduler-1'}, 1)
        with pytest.raises(ClusterError):
            await reports.until_ready({'kube-apiserver-1'}, 1)
        os.close(theirs)


@pytest.mark.parametrize('logged', [str, lambda text: json.dumps({'exception': text}) + '\n'], ids=['plain', 'json'])
def test_an_exception_is_reported_once_when_this_start_has_logged_it_twice(tmp_path, logged):
    with pytest.raises(KeyError) as raised:
        {}['name']
    entry = logged(''.join(traceback.format_exception(raised.value)))
    with (tmp_path / 'node-1.log').open('ab', buffering=0) as log:
        log.write(entry.encode() * 2)
        crashes = Crashes(tmp_path)
        found = []
        for _ in range(3):
            log.write(b'\xff no "exception"\n' + entry.encode())
            found.append(crashes.look())
    assert found == [[], ["node-1: KeyError: 'name'"], []]
