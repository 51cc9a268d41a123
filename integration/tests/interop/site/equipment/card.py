"""A network card and its cable, between two new TAP devices.

Usage: card.py CARD PORT BITS_PER_SECOND

Frames are padded to Ethernet's minimum length in both directions. The card sends at the given rate,
and like a driver without byte queue limits it stops its queue while its ring is full.
"""

import contextlib
import fcntl
import os
import select
import struct
import sys
import time

TUNSETIFF = 0x400454CA
IFF_TAP, IFF_NO_PI, IFF_BACKPRESSURE = 0x0002, 0x1000, 0x0080
MIN_FRAME_BYTES = 60
# A late wake-up may be made up for within this time.
MAX_BURST_SECONDS = 0.005


def open_tap(name, flags):
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    request = struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI | flags)
    fcntl.ioctl(descriptor, TUNSETIFF, request)
    return descriptor


def pass_frame(source, target):
    frame = os.read(source, 65536).ljust(MIN_FRAME_BYTES, b"\0")
    # A device that is down refuses the frame.
    with contextlib.suppress(OSError):
        os.write(target, frame)
    return len(frame) * 8


def main():
    card = open_tap(sys.argv[1], IFF_BACKPRESSURE)
    port = open_tap(sys.argv[2], 0)
    rate, busy_until = int(sys.argv[3]), 0.0
    while True:
        busy_for = busy_until - time.monotonic()
        if busy_for > 0:
            readable, _, _ = select.select([port], [], [], busy_for)
        else:
            readable, _, _ = select.select([port, card], [], [])
        if port in readable:
            pass_frame(port, card)
        if card in readable:
            start = max(busy_until, time.monotonic() - MAX_BURST_SECONDS)
            busy_until = start + pass_frame(card, port) / rate


main()
