/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* Parses IP and transport headers, from an XDP frame or from a copy of an skb's first bytes. */
#pragma once

#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <bpf/bpf_endian.h>

#include "fast_path.h"
#include "sums.h"

#define VLAN_ID_MASK 0x0fff
/* The version and the header length. */
#define IPV4_WITHOUT_OPTIONS 0x45
#define IP_HLEN(is_v6) ((is_v6) ? 40U : 20U)
#define ADDRESSES_AT(is_v6) ((is_v6) ? 8 : 12)

/* UDP ports (RFC 5881 §4, RFC 5883 §5) */
#define BFD_CONTROL 3784
#define BFD_MULTIHOP 4784
/* wire::svr::PORT. The metadata of a hello follows a BFD packet. */
#define PEERS 1280
#define BFD_LEN 24
/* wire::presence::PING, the identifier of the node's own echo requests. */
#define PING 0x7461
#define ICMP_ECHO_REPLY 0
#define ICMP_ECHO 8
#define ICMPV6_ECHO 128
#define ICMPV6_ECHO_REPLY 129

#define TCP_FIN 0x01
#define TCP_SYN 0x02
#define TCP_RST 0x04
#define TCP_ACK 0x10
/* The payload may be SVR metadata. */
#define HAS_COOKIE 0x80

struct packet {
	struct key key;
	__u32 length; /* of the IP packet */
	__u32 headers; /* bytes of IP and transport header */
	__u16 sum; /* the TCP or UDP checksum */
	__u8 is_request; /* an echo request */
	__u8 changes_state; /* HAS_COOKIE, and those of FIN, SYN, RST and ACK that differ from a data segment's */
} __attribute__((aligned(8)));

/* What a sender with checksum offload writes into the TCP or UDP checksum. */
static __always_inline __u32 pseudo_header_sum(const struct packet *packet, int is_v6)
{
	return fold(add(packet->key.addresses, ADDRESS_WORDS(is_v6)) + bpf_htons(packet->key.protocol) +
		    bpf_htons(packet->length - IP_HLEN(is_v6)));
}

/* wire::svr::COOKIE, which starts SVR metadata. */
static __always_inline int is_cookie(const word *words)
{
	return words[0] == bpf_htonl(0x4c48dbc6) && words[1] == bpf_htonl(0xddf6670c);
}

static __always_inline int has_cookie(void *payload, void *end)
{
	return payload + 8 <= end && is_cookie(payload);
}

/* Returns the length of the transport header, or 0. `length` is that of the IP payload. */
static __always_inline __u32 parse_transport(void *l4, void *end, __u32 length, struct packet *out, int is_v6)
{
	half *halves = l4;
	__u8 *bytes = l4;

	if (l4 + 8 > end || length < 8)
		return 0;
	*(word *)out->key.ports = *(word *)l4;
	if (out->key.protocol == IPPROTO_TCP) {
		__u32 header;

		if (l4 + 20 > end)
			return 0;
		header = (bytes[12] >> 4) * 4;
		if (header < 20 || header > length)
			return 0;
		out->changes_state = (bytes[13] & (TCP_FIN | TCP_SYN | TCP_RST | TCP_ACK)) ^ TCP_ACK;
		if (has_cookie(l4 + header, end))
			out->changes_state = HAS_COOKIE;
		out->sum = halves[8];
		return header;
	}
	if (out->key.protocol == IPPROTO_UDP) {
		if (bpf_ntohs(halves[2]) < 8 || bpf_ntohs(halves[2]) > length)
			return 0;
		/* The node receives BFD on a separate socket. */
		if (halves[1] == bpf_htons(BFD_CONTROL) || halves[1] == bpf_htons(BFD_MULTIHOP))
			return 0;
		/* Hellos avoid the AF_XDP queue, so that an overrun there takes no path down. */
		if (halves[1] == bpf_htons(PEERS) && has_cookie(l4 + 8 + BFD_LEN, end))
			return 0;
		out->changes_state = has_cookie(l4 + 8, end) ? HAS_COOKIE : 0;
		out->sum = halves[3];
		return 8;
	}
	if (out->key.protocol == IPPROTO_ESP) {
		out->key.ports[0] = out->key.ports[1] = 0;
		return 8;
	}
	if (out->key.protocol != (is_v6 ? IPPROTO_ICMPV6 : IPPROTO_ICMP) || bytes[1])
		return 0;
	/* The identifier is the source port of a request, and the destination port of a reply. */
	if (bytes[0] == (is_v6 ? ICMPV6_ECHO : ICMP_ECHO)) {
		out->is_request = 1;
		out->key.ports[0] = halves[2];
		out->key.ports[1] = 0;
		return 8;
	}
	if (bytes[0] != (is_v6 ? ICMPV6_ECHO_REPLY : ICMP_ECHO_REPLY) || halves[2] == bpf_htons(PING))
		return 0;
	out->key.ports[0] = 0;
	out->key.ports[1] = halves[2];
	return 8;
}

/*
 * Returns 0 unless this is a valid, unfragmented TCP, UDP, ESP or echo packet without options, whose TTL does not expire
 * here. The frame has `available` bytes from `l3` on, and is readable up to `end`.
 */
static __always_inline int parse(void *l3, void *end, __u32 available, struct packet *out, int is_v6)
{
	void *l4 = l3 + IP_HLEN(is_v6);
	__u32 transport;

	if (l4 > end)
		return 0;
	if (is_v6) {
		struct ipv6hdr *ip = l3;

		if (ip->version != 6 || ip->hop_limit <= 1)
			return 0;
		out->length = sizeof(*ip) + bpf_ntohs(ip->payload_len);
		out->key.protocol = ip->nexthdr;
	} else {
		struct iphdr *ip = l3;

		if (*(__u8 *)ip != IPV4_WITHOUT_OPTIONS || ip->ttl <= 1)
			return 0;
		if ((ip->frag_off & bpf_htons(0x3fff)) || fold(add(ip, 5)) != 0xffff)
			return 0;
		out->length = bpf_ntohs(ip->tot_len);
		out->key.protocol = ip->protocol;
	}
	if (out->length < IP_HLEN(is_v6) || out->length > available)
		return 0;
	out->key.is_v6 = is_v6;
	out->sum = out->is_request = out->changes_state = 0;
	__builtin_memcpy(out->key.addresses, (word *)(l3 + ADDRESSES_AT(is_v6)), ADDRESS_WORDS(is_v6) * 4);
	transport = parse_transport(l4, end, out->length - IP_HLEN(is_v6), out, is_v6);
	out->headers = IP_HLEN(is_v6) + transport;
	return transport;
}
