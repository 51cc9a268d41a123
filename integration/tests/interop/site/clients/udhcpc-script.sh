#!/bin/sh
# Replaces udhcpc's default script. It prints the boot server and the boot file of a DHCPACK.
if [ "$1" = bound ]; then
    echo "${siaddr:-} ${boot_file:-}"
fi
