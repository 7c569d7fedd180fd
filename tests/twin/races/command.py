"""Run scripts that forget to wait, and compare how often they pass here and on a real Kubernetes."""

import argparse
import asyncio
import contextlib
import random
import secrets
import statistics
import sys
from collections.abc import Sequence
from pathlib import Path

from kclient.api import Client
from kclient.errors import NotFound
from kcore.meta.gvk import PODS
from tests.lab import guard
from tests.lab.systems import require_linux
from tests.support.registry.server import RegistryServer
from tests.twin.clients import cluster_errors, connect, real_version
from tests.twin.pods import images
from tests.twin.pods.stage import KINDS_OF_PODS, our_cluster
from tests.twin.pods.verdicts import SIGNIFICANCE, fisher
from tests.twin.races import control_plane, node
from tests.twin.races.answers import RECORDED, Answers, Seconds
from tests.twin.races.attempt import LIMIT_S, Attempt, Race

RACES = (*node.RACES, *control_plane.RACES)
RELEASE = '1.34'
"""The release whose delays the pace has."""
MUTATING_POLICIES = ('--feature-gates', 'MutatingAdmissionPolicy=true')
"""A recorded cluster needs this too, and `--runtime-config admissionregistration.k8s.io/v1beta1=true`."""
ATTEMPTS = 16
APART_S = (8.2, 5.0)
"""The time between two attempts at a race, in each round. The rate limits recover meanwhile."""


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser('scripts/twin races', description=__doc__)
    add = parser.add_argument
    add('--pace', choices=('kubeling', 'kubernetes'), default='kubernetes', help='our pace (kubernetes)')
    add('--pods', choices=KINDS_OF_PODS, default='namespaces', help='our kind of pods (namespaces)')
    add('--record', type=Path, metavar='KUBECONFIG', help='only record a throwaway cluster whose node is this machine')
    add('--answers', type=Path, default=RECORDED, metavar='FILE', help='another file for the real results')
    args = parser.parse_args(arguments)
    if not (args.record or args.answers.is_file()):
        parser.error(f'{args.answers} does not exist; make it with --record')
    require_linux('twin races', 'for real pods')
    guard.begin('twin')
    if args.record:
        version = real_version(args.record)
        Answers(version, _measure(args.record, RACES)).save(args.answers)
        return 0
    real = Answers.load(args.answers)
    races = [race for race in RACES if args.pods != 'simulated' or not race.needs_programs]
    with our_cluster(args.pods, RELEASE, flags=('--pace', args.pace, *MUTATING_POLICIES)) as kubeconfig:
        ours = _measure(kubeconfig, races)
    all_agree = _report(races, real.seconds, ours)
    print(f'\nThe real cluster had Kubernetes {real.version}.')
    return int(not all_agree)


def _measure(kubeconfig: Path, races: Sequence[Race]) -> Seconds:
    print(f'playing each race {ATTEMPTS} times, which takes five minutes', file=sys.stderr)
    with cluster_errors(kubeconfig), RegistryServer(images.content()) as registry:
        return asyncio.run(_play(kubeconfig, races, f'{registry.address}/twin/plain:1'))


async def _play(kubeconfig: Path, races: Sequence[Race], image: str) -> Seconds:
    results: Seconds = {race.name: [] for race in races}
    attempts: list[Attempt] = []

    async def play_once(client: Client, race: Race, turn: float) -> None:
        round_begins_s = (ATTEMPTS + 1) * sum(APART_S[: race.round])
        # The random second keeps the attempts out of step with the cluster's timers.
        await asyncio.sleep(round_begins_s + turn * APART_S[race.round] + random.random())
        attempt = Attempt(client, f'{race.name}-{secrets.token_hex(3)}', image)
        attempts.append(attempt)
        await attempt.open()
        results[race.name].append(round(min(await race.run(attempt), LIMIT_S), 2))
        if race.run is not node.service:  # the end of its pod would use up the proxy's next sync
            with contextlib.suppress(NotFound):
                await client.delete(PODS, attempt.name, attempt.name)  # a node has room for only 110

    async with connect(kubeconfig) as client:
        async with asyncio.TaskGroup() as group:
            for race in races:
                first_turn = random.random()
                for number in range(ATTEMPTS):
                    group.create_task(play_once(client, race, first_turn + number))
        for attempt in attempts:
            for resource, name in attempt.leftovers:
                with contextlib.suppress(NotFound):
                    await client.delete(resource, name)
    return results


def _report(races: Sequence[Race], real: Seconds, ours: Seconds) -> bool:
    """Print a row for each race. Returns whether Fisher's test can tell no two rates apart."""
    print('| race | patience | passes there | passes here | p | median there | median here |')
    print('|---|---|---|---|---|---|---|')
    all_agree = True
    for race in races:
        sides = real[race.name], ours[race.name]
        there, here = ((sum(s <= race.patience_s for s in side), len(side)) for side in sides)
        p = fisher(*there, *here)
        all_agree &= p >= SIGNIFICANCE
        rates = [f'{passes} of {attempts}' for passes, attempts in (there, here)]
        medians = [f'{s:.1f} s' if s < LIMIT_S else 'never' for s in map(statistics.median, sides)]
        print('|', ' | '.join([race.name, f'{race.patience_s:g} s', *rates, f'{p:.2g}', *medians]), '|')
    return all_agree
