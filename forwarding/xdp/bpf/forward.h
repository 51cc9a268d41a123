/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* The lookup, accounting and rewriting that XDP and TC share. */
#pragma once

#include "gates.h"
#include "parse.h"
#include "reports.h"

/* Validated copies of the map entries for one packet. */
struct route {
	__u32 unused; /* aligns `decision` as in a flow */
	struct decision decision;
	struct next_hop to;
};

static __always_inline int same_mac(const void *one, const void *other)
{
	const half *a = one, *b = other;

	return a[0] == b[0] && a[1] == b[1] && a[2] == b[2];
}

static __always_inline void write_macs(void *frame, const struct next_hop *to)
{
	/* `src` follows `dst`. */
	__builtin_memcpy((word *)frame, (const word *)to->dst, 2 * ETH_ALEN);
}

/* Copies the next hop in `slot` to `out`. Returns the original, or NULL if the node is rewriting it. */
static __always_inline struct next_hop *copy_next_hop(__u32 slot, struct next_hop *out)
{
	struct next_hop *to = element(&next_hops, slot);

	if (unlikely(!to || copy_and_digest(0, out, to, 4) >> 32 != to->check))
		return NULL;
	/* Fields are cheaper to load from the copy than to extract from registers. */
	barrier_data(out);
	return to;
}

/* Copies the decision of `flow` to `out`. Returns 0 if the element no longer belongs to `key`. */
static __always_inline int copy_decision(const struct flow *flow, const struct key *key, struct decision *out, int is_v6)
{
	int address_quads = ADDRESS_WORDS(is_v6) / 2;
	__u64 sum = 0;

	UNROLL
	for (int i = 0; i <= address_quads; i++)
		sum = digest(sum, ((const quad *)key)[i]);
	sum = digest(sum, key->addresses[ADDRESS_WORDS(is_v6) - 1]);
	out->groups = *(const volatile __u16 *)&flow->decision.groups;
	sum = copy_and_digest(digest(sum, out->groups), &out->next_hop, &flow->decision.next_hop, 2 + address_quads);
	barrier_data(out);
	return sum >> 48 == flow->decision.check;
}

/*
 * Returns the flow of a packet to `mac`, or NULL if user space must handle it. `size` is compared with the egress MTU.
 *
 * The kernel reuses a deleted hash element at once, and the node rewrites next hops in place. Both are therefore copied
 * and checked against their digest, which needs no memory barrier.
 */
static __always_inline struct flow *find_route(const struct packet *packet, const void *mac, __u32 size,
					       const struct control *now, __u64 time, struct route *out, int is_v6)
{
	struct decision *decision = &out->decision;
	const struct gate *ingress, *egress;
	struct next_hop *to;
	struct flow *flow;

	if (unlikely(packet->changes_state) && !is_reportable(packet))
		return NULL;
	flow = find_flow(is_v6 ? (void *)&tables6 : (void *)&tables4, &packet->key);
	if (unlikely(!flow || !copy_decision(flow, &packet->key, decision, is_v6)))
		return NULL;
	if (unlikely(packet->changes_state) && !IS_REPORTING(decision->groups))
		return NULL;
	if (unlikely(decision->generation != (__u16)now->generation || !same_mac(mac, decision->mac)))
		return NULL;
	ingress = &now->gates[INGRESS_GROUP(decision->groups)];
	if (unlikely(!is_open(ingress, time)))
		return NULL;

	to = copy_next_hop(decision->next_hop, &out->to);
	if (unlikely(!to || size > out->to.mtu))
		return NULL;
	/* The test keeps the cache line shared between CPUs. */
	if (unlikely(!to->used))
		to->used = 1;
	if (likely(HAS_ONE_GROUP(decision->groups) && !ingress->lingers))
		return flow;

	if (!is_open(&now->gates[OWNER_GROUP(decision->groups)], time))
		return NULL;
	egress = &now->gates[EGRESS_GROUP(decision->groups)];
	if (egress->lingers || !is_open(egress, time)) {
		/* Where a provider must see only one MAC address, user space relays the frame to the active node. */
		if (out->to.is_pppoe || out->to.own[0] & 1)
			return NULL;
		__builtin_memcpy(out->to.src, out->to.own, ETH_ALEN);
	}
	return flow;
}

/* Counts or reports a packet that is about to be forwarded. Returns 0 if user space must handle it instead. */
static __always_inline int count_flow(struct flow *flow, struct packet *packet, const struct decision *decision,
				      __u32 packets, __u32 bytes, __u64 time, int is_v6)
{
	if (unlikely(IS_REPORTING(decision->groups))) {
		/* Linux 6.1 passes only initialised memory to a global function. */
		if (!is_v6)
			__builtin_memset(packet->key.addresses + ADDRESS_WORDS(0), 0, sizeof(struct key) - IPV4_SIZE(struct key));
		return report_segment(packet, flow->seen, packets, bytes);
	}
	/* Packets of one flow may arrive on several CPUs. */
	__sync_fetch_and_add(&flow->packets, packets);
	__sync_fetch_and_add(&flow->bytes, bytes);
	flow->seen = time >> 20;
	return 1;
}

static __always_inline void count_forwarded(struct control *now, const struct route *route, __u64 packets, __u64 bytes)
{
	struct traffic *in = element(&traffic, route->decision.interface), *out;

	if (in) {
		in->rx_packets += packets;
		in->rx_bytes += packets * ETH_HLEN + bytes;
	}
	out = element(&traffic, route->to.interface);
	if (out) {
		out->tx_packets += packets;
		out->tx_bytes += packets * ETH_HLEN + bytes;
	}
	note_first(&now->gates[INGRESS_GROUP(route->decision.groups)]);
	note_first(&now->gates[EGRESS_GROUP(route->decision.groups)]);
}

/* The unfolded sums that translation adds to the transport checksum. Each is 0 if that part needs no change. */
struct change {
	__u64 pseudo_header, ports;
};

/* Replaces the DSCP, and returns what that adds to an IPv4 header checksum. */
static __always_inline __u32 set_dscp(half *l3, __u16 dscp, int is_v6)
{
	int shift = is_v6 ? 6 : 2;
	__u16 old = *l3, new = bpf_htons((bpf_ntohs(old) & ~(0x3f << shift)) | dscp << shift);

	*l3 = new;
	return (__u16)~old + new;
}

/* Rewrites addresses, DSCP, TTL, header checksum and ports. The IP header and eight more bytes must be writable. */
static __always_inline struct change rewrite(void *l3, const struct packet *packet, const struct decision *decision,
					     int is_v6)
{
	const struct key *key = &packet->key;
	half *l4 = l3 + IP_HLEN(is_v6);
	struct change change = {};
	__u64 addresses = 0, dscp = 0;

	/* The addresses follow the ports in both structures. */
	if (differs(key->ports, decision->ports, 1 + ADDRESS_WORDS(is_v6))) {
		addresses = difference(key->addresses, decision->addresses, ADDRESS_WORDS(is_v6));
		change.pseudo_header = key->protocol == IPPROTO_ICMP ? 0 : addresses;
		if (*(const word *)key->ports != *(const word *)decision->ports)
			change.ports = difference(key->ports, decision->ports, 1);
		__builtin_memcpy((word *)(l3 + ADDRESSES_AT(is_v6)), decision->addresses, ADDRESS_WORDS(is_v6) * 4);
		if (key->protocol == IPPROTO_TCP || key->protocol == IPPROTO_UDP)
			*(word *)l4 = *(word *)decision->ports;
		else if (key->protocol == IPPROTO_ESP)
			change.pseudo_header = change.ports = 0;
		else
			l4[2] = packet->is_request ? decision->ports[0] : decision->ports[1];
	}
	if (unlikely(SETS_DSCP(decision->groups)))
		dscp = set_dscp(l3, DSCP(decision->groups), is_v6);
	if (is_v6) {
		((struct ipv6hdr *)l3)->hop_limit -= 1;
	} else {
		struct iphdr *ip = l3;

		ip->ttl -= 1;
		ip->check = changed(ip->check, addresses + dscp + bpf_htons(0xfeff));
	}
	return change;
}

/* The offset of the checksum in the transport header. */
static __always_inline __u32 checksum_at(__u8 protocol)
{
	return protocol == IPPROTO_TCP ? 16 : protocol == IPPROTO_UDP ? 6 : 2;
}

/* Bytes to cut from the end of a frame: all that follow the IP packet, except padding to the minimum frame size. */
static __always_inline __u32 trailer(__u32 available, __u32 length)
{
	__u32 kept = length < ETH_ZLEN - ETH_HLEN ? ETH_ZLEN - ETH_HLEN : length;

	return available > kept ? available - kept : 0;
}
