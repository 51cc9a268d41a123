#!/bin/sh
# Replaces the system's dhclient-script. It changes only the lab host's network namespace, and
# writes the variables of the last lease to $LEASE.
set -eu
case "${reason:?}" in
BOUND | RENEW | REBIND | REBOOT)
    ip address replace "${new_ip_address:?}/${new_subnet_mask:?}" dev "${interface:?}"
    routers=${new_routers:-}
    [ -z "$routers" ] || ip route replace default via "${routers%% *}"
    env >"$LEASE.new"
    mv "$LEASE.new" "$LEASE"
    ;;
EXPIRE | RELEASE)
    ip -4 address flush dev "$interface"
    rm -f "$LEASE"
    ;;
esac
