"""Repeats sequences, prints each broken round with its transcript, and sums the rounds up in a table."""

import sys
import time
from dataclasses import dataclass

from rich import box
from rich.table import Column, Table
from rich.text import Text

from kubeling.text import terminal
from tests.endurance.everyday.sequences import Sequence
from tests.endurance.everyday.shell import BrokenExpectation, Clients, Shell
from tests.lab import progress


@dataclass
class Rounds:
    """The repetitions of one sequence."""

    name: str
    sequence: Sequence
    played: int = 0
    broken: int = 0
    slowest_s: float = 0.0

    def play(self, clients: Clients, count: int) -> None:
        """Play `count` rounds. A broken round leaves objects behind, so the next one gets a new namespace."""
        while self.played < count:
            shell = Shell(clients, f'{self.name}-{self.played + 1}')
            try:
                self._play_in(shell, count)
            except BrokenExpectation as error:
                self.played += 1
                self.broken += 1
                print(f'FAIL  {self.name}, round {self.played}: {error}', *shell.transcript, sep='\n      ', flush=True)
            try:
                shell.run(f'kubectl delete namespace {shell.namespace} --ignore-not-found --wait=false')
            except BrokenExpectation as error:
                self.broken += 1
                print(f'FAIL  {self.name} cannot go on: {error}', *shell.transcript, sep='\n      ', flush=True)
                return

    def _play_in(self, shell: Shell, count: int) -> None:
        shell.run(f'kubectl create namespace {shell.namespace}')
        if self.sequence.prepare is not None:
            self.sequence.prepare(shell)
        for number in range(self.played + 1, count + 1):
            progress.step(f'{self.name}, round {number}')
            began = time.monotonic()
            try:
                self.sequence.play(shell, number)
            finally:
                self.slowest_s = max(self.slowest_s, time.monotonic() - began)
            self.played = number
            shell.transcript.clear()


def show(results: list[Rounds]) -> None:
    figures = [Column(heading, justify='right') for heading in ('rounds', 'broken', 'slowest')]
    table = Table('sequence', *figures, 'what it does', box=box.SIMPLE_HEAD, show_edge=False, pad_edge=False)
    for rounds in results:
        broken = Text(str(rounds.broken), 'bold red' if rounds.broken else 'green')
        table.add_row(rounds.name, str(rounds.played), broken, f'{rounds.slowest_s:.1f} s', rounds.sequence.summary)
    terminal.console(sys.stdout).print(table)
