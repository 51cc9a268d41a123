"""A machine that boots the disk image by its firmware, and its serial console."""

import re
import socket
import subprocess
import threading
from collections.abc import Sequence
from pathlib import Path

from qemu import Failure

# The upgrade of an emulated pair is one command.
TIMEOUT_S = 1800
UEFI_FIRMWARE = "/usr/share/ovmf/OVMF.fd"
PASSWORD = "correct-horse-7"
ESCAPE_SEQUENCE = re.compile(r"\x1b\[[0-9;?!]*[A-Za-z]|\r")


class Machine:
    """Its cards are the taps `NAME-SEGMENT`, which Linux calls enp0s2, enp0s3 and so on."""

    def __init__(self, name: str, image: Path, segments: Sequence[str], *, uefi: bool, seed: Path | None = None) -> None:
        self.name = name
        self._log = (image.parent / f"{name}.log").open("w", buffering=1)
        self._text = ""
        self._arrived = threading.Condition()
        disk = image.parent / f"{name}.qcow2"
        subprocess.run(["qemu-img", "create", "-qf", "qcow2", "-F", "qcow2", "-b", image, disk, "8G"], check=True)
        self._port, theirs = socket.socketpair()
        command = [
            *("qemu-system-x86_64", "-accel", "tcg", "-M", "q35", "-cpu", "qemu64", "-m", "1536"),
            *("-nodefaults", "-no-user-config", "-display", "none", "-device", "VGA,addr=1"),
            *("-chardev", f"socket,id=console,fd={theirs.fileno()}", "-serial", "chardev:console"),
            *("-drive", f"file={disk},if=none,id=disk,cache=unsafe", "-device", "virtio-blk-pci,drive=disk,addr=10"),
            *("-device", "virtio-rng-pci,addr=11"),
            *(("-bios", UEFI_FIRMWARE) if uefi else ()),
            *(("-cdrom", str(seed)) if seed else ()),
        ]
        for slot, segment in enumerate(segments, 2):
            mac = f"52:54:00:00:{ord(name[0]):02x}:{slot:02x}"
            command += ["-netdev", f"tap,id={segment},ifname={name}-{segment},script=no,downscript=no,vhost=off"]
            command += ["-device", f"virtio-net-pci,netdev={segment},romfile=,addr={slot},mac={mac}"]
        with theirs:
            self._qemu = subprocess.Popen(command, pass_fds=[theirs.fileno()])
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        while chunk := self._port.recv(4096).decode(errors="replace"):
            self._log.write(chunk)
            with self._arrived:
                self._text = ESCAPE_SEQUENCE.sub("", self._text + chunk)
                self._arrived.notify()

    def expect(self, pattern: str) -> re.Match[str]:
        """Waits until the console shows `pattern`, and discards the output up to its end."""
        with self._arrived:
            found = self._arrived.wait_for(lambda: re.search(pattern, self._text, re.DOTALL), TIMEOUT_S)
            if not found:
                raise Failure(f"the console of {self.name} does not show {pattern!r}; it ends with:\n{self._text[-3000:]}")
            self._text = self._text[found.end() :]
            return found

    def answer(self, question: str, line: str) -> None:
        self.expect(question)
        self._port.sendall(f"{line}\n".encode())

    def choose_password(self) -> None:
        self.answer("Press Enter to begin", "")
        self.answer("New password: ", PASSWORD)
        self.answer("Retype new password: ", PASSWORD)

    def log_in(self) -> None:
        self.answer("login: ", "root")
        self.answer("Password: ", PASSWORD)
        self.answer("# ", "stty -echo cols 200; export SYSTEMD_PAGER= PAGER=cat; bind 'set enable-bracketed-paste off'")
        self.expect("# ")

    def shell(self, line: str) -> str:
        """Runs a command line, and returns its output."""
        self._port.sendall(f"echo '<'begin; ({line}) 2>&1 | cat; echo \"<\"end ${{PIPESTATUS[0]}}.\n".encode())
        output, status = self.expect(r"<begin\n(.*?)<end (\d+)\.").groups()
        if status != "0":
            raise Failure(f"exit status {status} on {self.name}: {line}\n{output}")
        return str(output)

    def power_off(self) -> None:
        self._qemu.kill()
        self._qemu.wait()
