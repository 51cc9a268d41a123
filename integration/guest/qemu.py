"""A Debian guest under qemu's software emulation."""

import os
import shutil
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
CHECKOUT = HERE.parents[1]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", CHECKOUT / "target"))
CACHE = Path(os.environ.get("TANDEM_GUEST_CACHE", TARGET / "tmp/guest")).resolve()
ROOT = CACHE / "root"
LIBRARIES = ROOT / "usr/lib/x86_64-linux-gnu"
ENVIRONMENT = os.environ | {"QEMU_MODULE_DIR": str(LIBRARIES / "qemu")}
KERNELS = ("6.1", "6.12")
TIMEOUT_S = 600
# Without the clock arguments the kernel may select the HPET, which is slow to emulate.
KERNEL_ARGUMENTS = (
    "console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests nowatchdog init_on_alloc=0 "
    "tsc=reliable clocksource=tsc no_timer_check"
)


class Failure(Exception):
    """A command or a check failed."""


@dataclass(frozen=True)
class Card:
    """An emulated network card. Its device in the guest has the name of its tap on the host."""

    name: str
    model: str
    # Beyond this many bytes in the host's queues, a virtio card stops sending. Zero means no limit.
    send_buffer_bytes: int = 0


class Guest:
    """A running guest. The directory `share` is its /mnt and the working directory of its commands."""

    def __init__(self, share: Path, port: socket.socket) -> None:
        self.share = share
        self._port = port
        self._replies = port.makefile()
        port.settimeout(TIMEOUT_S + 60)
        self._reply()

    def _reply(self) -> str:
        reply = self._replies.readline().strip()
        if not reply:
            console = (self.share / "console.log").read_text(errors="replace")
            raise ConnectionError(f"the guest stopped; its console ends with:\n{console[-3000:]}")
        return reply

    def shell(self, script: str) -> str:
        """Runs a bash script, which stops at the first error, and returns its standard output."""
        (self.share / "command").write_text(script)
        self._port.sendall(f"{TIMEOUT_S}\n".encode())
        status = self._reply()
        stdout, stderr = ((self.share / name).read_text(errors="replace") for name in ("stdout", "stderr"))
        if status != "0":
            raise Failure(f"exit status {status} in the guest: {script}\n{stdout}{stderr}")
        return stdout


def build_image() -> None:
    subprocess.run([HERE / "build-image", CACHE], check=True)


def mac_address(index: int) -> str:
    return f"52:54:00:00:00:{index + 1:02x}"


def program() -> list[str | Path]:
    """qemu comes from the guest's file system, so that it cannot conflict with the host's packages."""
    return [LIBRARIES / "ld-linux-x86-64.so.2", "--library-path", LIBRARIES, ROOT / "usr/bin/qemu-system-x86_64"]


def emulates(model: str) -> bool:
    devices = subprocess.check_output([*program(), "-device", "help"], env=ENVIRONMENT, text=True)
    return f'name "{model}",' in devices


@contextmanager
def boot(
    kernel: str, share: Path, cards: Sequence[Card] = (), *, systemd: bool, options: Sequence[str] = ()
) -> Iterator[Guest]:
    """Boots a guest, and discards its disk afterwards."""
    shutil.copy(HERE / "agent", share)
    (share / "console.log").touch()
    port, qemu_port = socket.socketpair()
    init = "/lib/systemd/systemd --unit=agent.service" if systemd else "/mnt/agent"
    command: list[str | Path] = [
        *program(),
        *("-L", ROOT / "usr/share/qemu", "-L", ROOT / "usr/share/seabios"),
        *("-accel", "tcg", "-M", "q35", "-cpu", "qemu64", "-m", "2048"),
        *("-nodefaults", "-no-user-config", "-no-reboot", "-display", "none"),
        *("-kernel", CACHE / f"vmlinuz-{kernel}", "-initrd", CACHE / f"initramfs-{kernel}"),
        *("-append", f"{KERNEL_ARGUMENTS} -- {init}", "-serial", f"file:{share}/console.log"),
        *("-drive", f"file={CACHE}/disk.img,format=raw,if=virtio,snapshot=on"),
        *("-virtfs", f"local,path={share},mount_tag=share,security_model=none"),
        *("-chardev", f"socket,id=agent,fd={qemu_port.fileno()}"),
        *("-device", "virtio-serial-pci,max_ports=2", "-device", "virtserialport,chardev=agent"),
        *options,
    ]
    for index, card in enumerate(cards):
        tap = f"tap,id={card.name},ifname={card.name},script=no,downscript=no,vhost=off,sndbuf={card.send_buffer_bytes}"
        command += ["-netdev", tap]
        device = f"{card.model},netdev={card.name},romfile=,mac={mac_address(index)}"
        if card.model == "igb":
            # On a shared bus, its virtual functions would take the slots of other cards.
            command += ["-device", f"pcie-root-port,id=port{index},chassis={index + 1}"]
            device += f",bus=port{index}"
        command += ["-device", device]
    with port, subprocess.Popen(command, env=ENVIRONMENT, pass_fds=[qemu_port.fileno()]) as qemu:
        qemu_port.close()
        try:
            guest = Guest(share, port)
            if cards:
                name_devices(guest, cards)
            yield guest
        finally:
            qemu.kill()


def name_devices(guest: Guest, cards: Sequence[Card]) -> None:
    links = guest.shell("modprobe --all virtio_net e1000e igb vmxnet3; ip -brief link").splitlines()
    names = {mac: name for name, _, mac, *_ in map(str.split, links)}
    renames = "".join(f"link set {names[mac_address(index)]} name {card.name}\n" for index, card in enumerate(cards))
    guest.shell(f"ip -batch - <<EOF\n{renames}EOF")
