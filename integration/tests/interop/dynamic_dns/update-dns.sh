#!/bin/sh
set -eu
server=ns.example.net
zone=example.net
name=office.example.net

{
    echo "server $server"
    echo "zone $zone"
    echo "update delete $name A"
    echo "update delete $name AAAA"
    [ -z "$TANDEM_IPV4_ADDRESS" ] || echo "update add $name 60 A $TANDEM_IPV4_ADDRESS"
    [ -z "$TANDEM_IPV6_ADDRESS" ] || echo "update add $name 60 AAAA $TANDEM_IPV6_ADDRESS"
    echo send
} | nsupdate -v -t 10 -k /etc/tandem/office.key
