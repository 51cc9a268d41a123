/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/*
 * Removes and adds the PPPoE header of an skb.
 *
 * The kernel cannot segment a PPPoE frame. A frame with pending offloads therefore first crosses the segmenter, a veth
 * pair without offloads, and `tandem_pppoe` at the far end encapsulates the packets that come out.
 */
#pragma once

#include <linux/pkt_cls.h>

#include "pppoe.h"

#define ETHER_TYPE_AT (2 * ETH_ALEN)

/* Replaces the MAC addresses of a frame in the segmenter. */
struct segmenter_label {
	__u16 next_hop;
	__u16 generation;
	__u32 length; /* of the IP packet; 0 for a GSO frame, whose segments have no padding */
	__u32 sequence;
};

/* The numbers of the last frame that entered this CPU's queue in the segmenter, and of the last known to have left it. */
struct segmenter_queue {
	__u32 entered, left;
};

MAP(segmenter_queues, PERCPU_ARRAY, 1, 0, 4, sizeof(struct segmenter_queue));

static __always_inline __u32 segmenter_ifindex(void)
{
	__u32 *ifindex = element(&segmenter, 0);

	return ifindex ? *ifindex : 0;
}

/* Writes the ten bytes from the EtherType on. A CHECKSUM_COMPLETE value covers all but the first two. */
static __always_inline int store_header(struct __sk_buff *skb, const void *header)
{
	return bpf_skb_store_bytes(skb, ETHER_TYPE_AT, header, 2, 0) ||
	       bpf_skb_store_bytes(skb, ETH_HLEN, header + 2, PPPOE_HLEN, BPF_F_RECOMPUTE_CSUM);
}

/*
 * Makes the kernel read skb->protocol from the frame again, which it does only when it takes a VLAN tag out of the frame.
 * The skb keeps its tag, or gets one for `vlan` if it has none.
 */
static __always_inline int reload_protocol(struct __sk_buff *skb, __u16 vlan)
{
	if (!skb->vlan_present && bpf_skb_vlan_push(skb, bpf_htons(ETH_P_8021Q), vlan))
		return -1;
	return bpf_skb_vlan_push(skb, bpf_htons(ETH_P_8021Q), 0) || bpf_skb_vlan_pop(skb);
}

/*
 * bpf_skb_adjust_room refuses an skb that is not IP, so this overwrites the header with two VLAN tags and pops those. The
 * last one remains as the skb's tag. Returns 0 on success.
 */
__noinline int tc_remove_pppoe(struct __sk_buff *skb, __u32 is_v6)
{
	__be16 tags[] = { bpf_htons(ETH_P_8021Q), 0, bpf_htons(ETH_P_8021Q), 0, ip_ether_type(is_v6) };

	return store_header(skb, tags) || reload_protocol(skb, 0) || bpf_skb_vlan_pop(skb) || bpf_skb_vlan_pop(skb);
}

/* Encapsulates and sends a frame without pending offloads, whose IP packet has `length` bytes. */
__noinline int tc_send_in_session(struct __sk_buff *skb, const struct next_hop *to, __u32 length)
{
	struct pppoe header = { .protocol = skb->protocol };

	if (!to || write_pppoe(&header, to->interface, length))
		return TC_ACT_SHOT;
	if (bpf_skb_adjust_room(skb, PPPOE_HLEN, BPF_ADJ_ROOM_MAC, 0) || store_header(skb, &header))
		return TC_ACT_SHOT;
	/* Qdiscs and drivers find the flow by skb->protocol. */
	if (reload_protocol(skb, to->vlan) || (!to->vlan && bpf_skb_vlan_pop(skb)))
		return TC_ACT_SHOT;
	return bpf_redirect(to->ifindex, 0);
}

/* Sends a rewritten frame to a PPPoE next hop. While frames wait in the segmenter, later ones follow them to stay in order. */
static __always_inline int tc_send_pppoe(struct __sk_buff *skb, const struct route *route, const struct packet *packet)
{
	struct segmenter_label label = { .next_hop = route->decision.next_hop, .generation = route->decision.generation };
	__u32 partial_sum = packet->key.is_v6 ? pseudo_header_sum(packet, 1) : pseudo_header_sum(packet, 0);
	struct segmenter_queue *queue = element(&segmenter_queues, 0);

	if (!queue)
		return TC_ACT_SHOT;
	if (!skb->gso_size && packet->sum != partial_sum && queue->entered == queue->left)
		return tc_send_in_session(skb, &route->to, packet->length);
	label.length = skb->gso_size ? 0 : packet->length;
	label.sequence = ++queue->entered;
	if (bpf_skb_store_bytes(skb, 0, &label, sizeof(label), 0))
		return TC_ACT_SHOT;
	return bpf_redirect(segmenter_ifindex(), 0);
}

SEC("classifier")
int tandem_pppoe(struct __sk_buff *skb)
{
	struct segmenter_queue *queue = element(&segmenter_queues, 0);
	struct control *now = element(&control, 0);
	struct segmenter_label label;
	struct next_hop to = {};

	if (!queue || !now || bpf_skb_load_bytes(skb, 0, &label, sizeof(label)))
		return TC_ACT_SHOT;
	/* More segments may follow a segment. */
	if (label.length)
		queue->left = label.sequence;
	if (label.generation != (__u16)now->generation || !copy_next_hop(label.next_hop, &to) || !to.is_pppoe)
		return TC_ACT_SHOT;
	/* `src` follows `dst`. */
	if (bpf_skb_store_bytes(skb, 0, to.dst, 2 * ETH_ALEN, 0))
		return TC_ACT_SHOT;
	return tc_send_in_session(skb, &to, label.length ? label.length : skb->len - ETH_HLEN);
}
