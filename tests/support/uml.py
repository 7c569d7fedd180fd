"""The command that boots User-mode Linux on this machine's files."""

import subprocess
from pathlib import Path

BOOT = 'root=/dev/root rootfstype=hostfs ro uml_dir=. con=null con0=null,fd:1 quiet'
REGISTERS = Path(__file__).with_name('uml_registers.c')


def prepare(folder: Path, script: str, *options: str) -> list[str]:
    """Put a guest's files into the folder, and return the command that boots it there.

    The script becomes the guest's first process, and the options go to its kernel.
    """
    init = folder / 'init'
    init.write_text(script)
    init.chmod(0o755)
    # With `-z now`, no symbol is resolved later on one of the kernel's small stacks.
    subprocess.run(['gcc', '-shared', '-fPIC', '-Wl,-z,now', '-o', folder / 'registers.so', REGISTERS], check=True)
    return ['env', 'LD_PRELOAD=./registers.so', 'linux.uml', *BOOT.split(), *options, f'init={init}']
