#!/bin/sh
# Replaces the system's dhclient-script. It appends the address of each DHCPACK to $ACKS.
set -eu
case "${reason:?}" in
PREINIT)
    ip -4 address flush dev "${interface:?}"
    ;;
BOUND)
    ip address replace "${new_ip_address:?}/${new_subnet_mask:?}" dev "$interface"
    echo "$new_ip_address" >>"$ACKS"
    ;;
RENEW | REBIND)
    echo "$new_ip_address" >>"$ACKS"
    ;;
esac
