"""The process that draws the bar of `progress.py`. It prints the other lines of its input above the bar."""

import json
import math
import sys
import time

from rich.console import RenderableType
from rich.constrain import Constrain
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.table import Column, Table
from rich.text import Text

from kcore import output
from kubeling.text import terminal
from tests.lab.progress import MARK, Step

BAR_WIDTH = 20
ECHO_WIDTH = 4
"""Room behind the bar for the terminal's echo of Ctrl-C. In a full line it would wrap, and the bar would stay."""


class Bar:
    """One line: the present step, the share of the time that has passed, and the time left."""

    def __init__(self, width: int) -> None:
        self._width = width
        self._step = Step('starting', 0.0, 0.0)
        self._began = self._step_began = time.monotonic()

    def show(self, step: Step) -> None:
        self._step = step
        self._step_began = time.monotonic()

    def __rich__(self) -> RenderableType:
        now = time.monotonic()
        passed_s = now - self._began
        left_s = max(0.0, self._step_began + self._step.seconds - now) + self._step.later_s
        line = Table.grid(Column(ratio=1, no_wrap=True), Column(), Column(no_wrap=True), padding=(0, 2), expand=True)
        if left_s:
            bar = ProgressBar(passed_s + left_s, passed_s, BAR_WIDTH)
            line.add_row(Text(self._step.label), bar, f'about {_clock(left_s)} left')
        else:
            line.add_row(Text(self._step.label), ProgressBar(None, width=BAR_WIDTH), f'{_clock(passed_s)} so far')
        return Constrain(line, self._width)


def _clock(seconds: float) -> str:
    minutes, rest = divmod(math.ceil(seconds), 60)
    return f'{minutes}:{rest:02}'


def main() -> None:
    output.outlive_readers()
    console = terminal.console(sys.stdout)
    bar = Bar(console.width - ECHO_WIDTH)
    with Live(bar, console=console, transient=True, refresh_per_second=2) as live:
        console.show_cursor()  # after SIGKILL it would stay hidden
        for line in sys.stdin.buffer:
            text, mark, message = line.decode(errors='replace').rstrip('\n').partition(MARK)
            if text or not mark:
                console.print(Text.from_ansi(text), soft_wrap=True)
            if message:
                bar.show(Step(**json.loads(message)))
                live.refresh()
            elif mark:
                break


if __name__ == '__main__':
    main()
