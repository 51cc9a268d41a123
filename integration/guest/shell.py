#!/usr/bin/env python3
"""Runs a bash script in a guest without network cards, once on each kernel."""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

import qemu


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kernel", choices=qemu.KERNELS, action="append", help="default: all")
    parser.add_argument("--systemd", action="store_true", help="boot with systemd, which takes longer")
    parser.add_argument("--cpus", type=int, default=1, help="default: 1; the benchmarks need 2")
    parser.add_argument("script", help="the text of the script")
    parser.add_argument("files", nargs="*", type=Path, help="copied to the script's working directory")
    arguments = parser.parse_intermixed_args()
    for file in arguments.files:
        if not file.is_file():
            parser.error(f"{file} is not a file")

    qemu.build_image()
    options = ("-smp", str(arguments.cpus))
    status = 0
    for kernel in arguments.kernel or qemu.KERNELS:
        print(f"Linux {kernel}", flush=True)
        with tempfile.TemporaryDirectory(dir=qemu.CACHE) as share:
            for file in arguments.files:
                shutil.copy(file, share)
            with qemu.boot(kernel, Path(share), systemd=arguments.systemd, options=options) as guest:
                try:
                    print(guest.shell(f"exec 2>&1; {arguments.script}"), flush=True)
                except qemu.Failure as failure:
                    print(failure, flush=True)
                    status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
