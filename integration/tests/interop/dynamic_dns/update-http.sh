#!/bin/sh
set -eu
[ -n "$TANDEM_IPV4_ADDRESS" ] || exit 0
reply=$(curl --silent --show-error --max-time 20 --netrc-file /etc/tandem/dyndns.netrc \
    --noproxy '*' "http://dyn.example.net/nic/update?hostname=office.example.net&myip=$TANDEM_IPV4_ADDRESS")
case $reply in
    good* | nochg*) ;;
    *) echo "the update was refused: $reply" >&2; exit 1 ;;
esac
