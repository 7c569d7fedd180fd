"""A suite of generated cases for the chains, with the command line that their modes of the twin share."""

import argparse
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.lab import guard
from tests.lab.upstream import SetupError
from tests.twin.arguments import as_seeds
from tests.twin.chains.outcomes import Outcome, Recording, by_seed
from tests.twin.chains.report import report
from tests.twin.chains.servers import Program
from tests.twin.chains.verdicts import Listed, Verdict, judge_each


@dataclass(frozen=True, slots=True)
class Suite:
    """The cases of one mode of the twin."""

    name: str
    play: Callable[[Program, Sequence[int]], Iterable[Outcome]]
    """Starts servers of a program, and plays the cases of the seeds. No outcome may depend on another seed."""
    listed: Sequence[Listed]
    recorded: Path
    """The real server's outcomes that the repository has."""
    judge: Callable[[Sequence[Outcome], Sequence[Outcome], Sequence[Listed]], list[Verdict]] = judge_each
    """Compares the real server's outcomes of one seed with ours."""
    report: Callable[..., Iterable[str]] = report

    def compare(
        self, file: Path, seeds: Sequence[int] = (), programs: Path | None = None, *, calibrate: bool = False
    ) -> tuple[list[Verdict], str]:
        """Compare our server with a recording, and return the verdicts and the real version. Raises SetupError.

        The seeds default to the recorded ones. The real `programs` add what the recording lacks.
        To `calibrate` the comparison, a second real server takes the place of ours.
        """
        recording = Recording.open(file, programs)
        seeds = [*dict.fromkeys(seeds or recording.outcomes)]
        if not seeds:
            raise SetupError(f'{file} has no seeds yet; pass --seeds')
        ours = by_seed(self.play(Program(recording.release, programs if calibrate else None), seeds))
        missing = recording.lacks(ours)
        if missing:
            if programs is None:
                raise SetupError(f'{file} lacks the cases of the seed {missing[0]}; pass --bin DIR')
            recording.outcomes |= by_seed(self.play(Program(recording.release, programs), missing))
            recording.save(file)
        listed = () if calibrate else self.listed
        verdicts = [one for seed in sorted(ours) for one in self.judge(recording.outcomes[seed], ours[seed], listed)]
        return verdicts, recording.version

    def main(self, arguments: list[str]) -> int:
        about = f'Compares generated cases of {self.name} with kube-apiserver, or with its recorded responses.'
        parser = argparse.ArgumentParser(f'scripts/twin {self.name}', description=about)
        add = parser.add_argument
        add('--seeds', type=as_seeds, nargs='+', default=(), metavar='A-B', help='default: the recorded seeds')
        add('--bin', type=Path, metavar='DIR', help="upstream's programs, which add the missing responses")
        add('--answers', type=Path, default=self.recorded, metavar='FILE', help="default: the repository's recording")
        add('--calibrate', action='store_true', help='compare two real servers; needs --bin')
        add('--full', action='store_true', help='show each differing case, not one example of each cause')
        args = parser.parse_args(arguments)
        if args.calibrate and not args.bin:
            parser.error('--calibrate needs --bin')
        guard.begin('twin')
        seeds = [seed for part in args.seeds for seed in part]
        verdicts, version = self.compare(args.answers, seeds, args.bin, calibrate=args.calibrate)
        print(*self.report(verdicts, version, in_full=args.full), sep='\n')
        return int(any(verdict.unlisted for verdict in verdicts))
