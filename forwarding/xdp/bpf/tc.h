/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/*
 * The TC level, which keeps GRO, GSO and checksum offload.
 *
 * The kernel offers a frame to packet sockets and then to TC ingress, in one call on one CPU. The filter of the session
 * processors' sockets makes the only decision: it accepts the frame, or rejects it and leaves a claim for the TC program.
 * Without a claim that program does nothing, so it is harmless once the process and its sockets are gone.
 */
#pragma once

#include <linux/if_packet.h>
#include <linux/pkt_cls.h>

#include "capture.h"
#include "forward.h"
#include "merged.h"
#include "tc_pppoe.h"
#include "shaping.h"

#define ACCEPT -1
#define REJECT 0
/* Ethernet, IPv6, the longest TCP header and a cookie. */
#define COPIED (ETH_HLEN + 40 + 60 + 8)
#define MAX_SEGMENTS 128
/* wire::liveness::ETHER_TYPE. The heartbeat thread has its own sockets for these frames. */
#define ETH_P_LIVENESS 0x88b5

struct claim {
	__u32 frame_length; /* 0: no frame is claimed */
	struct packet packet;
	struct wire wire;
	struct route route;
	__u16 pppoe_length; /* 0 or PPPOE_HLEN. The field also aligns the IP header. */
	__u8 frame[COPIED]; /* without the PPPoE header */
};

MAP(claims, PERCPU_ARRAY, 1, 0, 4, sizeof(struct claim));

/* Whether a later segment of a GSO frame may start with the cookie, which user space must escape. */
__noinline int hides_cookie(struct __sk_buff *skb, __u32 offset)
{
	word start[2];

#pragma nounroll
	for (int segment = 0; segment < MAX_SEGMENTS; segment++) {
		offset += skb->gso_size;
		if (bpf_skb_load_bytes(skb, offset, start, sizeof(start)))
			return 0;
		if (is_cookie(start))
			break;
	}
	return 1;
}

/* `skipped` is PPPOE_HLEN if the frame has the header `pppoe`, and otherwise 0. */
static __always_inline int try_claim(struct __sk_buff *skb, struct claim *claim, const struct pppoe *pppoe,
				     __u32 skipped, int is_v6)
{
	__u32 l2 = ETH_HLEN + skipped;
	struct control *now = element(&control, 0);
	struct packet *packet = &claim->packet;
	__u64 time, copied = skb->len - skipped;
	__u32 available = skb->len - l2;
	struct interface *in;
	struct flow *flow;

	barrier_var(copied);
	if (copied > COPIED)
		copied = COPIED;
	barrier_var(copied);
	if (!now || copied < ETH_HLEN || bpf_skb_load_bytes(skb, skipped, claim->frame, copied))
		return 0;
	if (skipped) {
		if (bpf_skb_load_bytes(skb, 0, claim->frame, ETHER_TYPE_AT))
			return 0;
		*(half *)(claim->frame + ETHER_TYPE_AT) = ip_ether_type(is_v6);
	}
	if (!parse(claim->frame + ETH_HLEN, claim->frame + copied, available, packet, is_v6))
		return 0;
	/* Cutting a trailer would cancel the segmentation. */
	if (skb->gso_size && packet->length != available)
		return 0;
	claim->wire = on_the_wire(skb, packet, l2);
	time = recent_time(now);
	flow = find_route(packet, claim->frame, claim->wire.longest, now, time, &claim->route, is_v6);
	if (!flow)
		return 0;
	in = element(&interfaces, claim->route.decision.interface);
	if (!in || !(in->hooks & HOOK_TC) || in->missed >= MAX_MISSED)
		return 0;
	if (claim->route.to.to_peer && skb->gso_size && hides_cookie(skb, l2 + packet->headers))
		return 0;
	if (skipped && !is_in_session(pppoe, claim->frame + ETH_ALEN, claim->route.decision.interface, packet->length, available))
		return 0;
	if (claim->route.to.is_pppoe && !segmenter_ifindex())
		return 0;
	if (!count_flow(flow, packet, &claim->route.decision, claim->wire.packets, claim->wire.bytes, time, is_v6))
		return 0;
	claim->frame_length = skb->len;
	claim->pppoe_length = skipped;
	return 1;
}

/*
 * The kernel charges a filter and its functions to the socket, up to net.core.optmem_max: 20 KiB by default on Linux 6.1.
 * PPPoE therefore shares the two copies of try_claim() with plain Ethernet.
 */
SEC("socket")
int tandem_filter(struct __sk_buff *skb)
{
	struct claim *claim = element(&claims, 0);
	struct pppoe header = {};
	struct control *now;
	__u32 skipped = 0;
	__u16 vlan = 0;
	__be16 type;

	/* A fanout group ignores PACKET_IGNORE_OUTGOING. */
	if (!claim || skb->pkt_type == PACKET_OUTGOING)
		return REJECT;
	/* The TC program did not see the last frame. If that goes on, user space forwards until the node reattaches it. */
	if (claim->frame_length) {
		struct interface *in = element(&interfaces, claim->route.decision.interface);

		if (in)
			in->missed += 1;
		claim->frame_length = 0;
	}
	/* The kernel has moved the outer tag into the skb. With a second tag, the protocol is not IP. */
	if (skb->vlan_present) {
		vlan = skb->vlan_tci & VLAN_ID_MASK;
		if (skb->vlan_proto != bpf_htons(ETH_P_8021Q) || (vlan && !element(&trunks, skb->ifindex)))
			return REJECT;
	}
	claim->packet.key.ifindex = skb->ifindex;
	claim->packet.key.vlan = vlan;
	type = skb->protocol;
	if (type == bpf_htons(ETH_P_PPP_SES)) {
		if (bpf_skb_load_bytes(skb, ETHER_TYPE_AT, &header, sizeof(header)))
			return ACCEPT;
		claim->packet.key.vlan |= KEY_PPPOE;
		type = pppoe_inner_type(&header);
		skipped = PPPOE_HLEN;
	}
	barrier_var(skipped);
	if (type == bpf_htons(ETH_P_IP))
		return try_claim(skb, claim, &header, skipped, 0) ? REJECT : ACCEPT;
	if (type == bpf_htons(ETH_P_IPV6))
		return try_claim(skb, claim, &header, skipped, 1) ? REJECT : ACCEPT;
	now = element(&control, 0);
	return type == bpf_htons(ETH_P_LIVENESS) && now && !is_capturing(now) ? REJECT : ACCEPT;
}

/* Direct packet writes would make the kernel unclone every skb, so this uses helpers. Returns 0 on success. */
static __always_inline int tc_rewrite(struct __sk_buff *skb, struct claim *claim, int is_v6)
{
	__u8 protocol = claim->packet.key.protocol;
	__u32 l4 = ETH_HLEN + IP_HLEN(is_v6), sum = l4 + checksum_at(protocol);
	__u64 flags = protocol == IPPROTO_UDP ? BPF_F_MARK_MANGLED_0 : 0;
	void *l3 = claim->frame + ETH_HLEN;
	struct change change = rewrite(l3, &claim->packet, &claim->route.decision, is_v6);

	write_macs(claim->frame, &claim->route.to);
	/* An IPv6 header has no checksum that keeps the skb's CHECKSUM_COMPLETE value right. */
	if (is_v6 && bpf_skb_store_bytes(skb, ETH_HLEN, l3, IP_HLEN(is_v6), BPF_F_RECOMPUTE_CSUM))
		return -1;
	if (bpf_skb_store_bytes(skb, 0, claim->frame, l4 + 8, 0))
		return -1;
	if (change.pseudo_header && bpf_l4_csum_replace(skb, sum, 0, fold(change.pseudo_header), flags | BPF_F_PSEUDO_HDR))
		return -1;
	return change.ports && bpf_l4_csum_replace(skb, sum, 0, fold(change.ports), flags);
}

/* Guards against a claim that was left for another frame. */
static __always_inline int is_claimed(struct __sk_buff *skb, const struct claim *claim)
{
	word *start, copy[7];

	if (claim->frame_length != skb->len || claim->packet.key.ifindex != skb->ifindex)
		return 0;
	start = (void *)(long)skb->data + ETH_HLEN;
	if (likely(!claim->pppoe_length && (void *)(start + 7) <= (void *)(long)skb->data_end))
		return !differs(start, claim->frame + ETH_HLEN, 7);
	return !bpf_skb_load_bytes(skb, ETH_HLEN + claim->pppoe_length, copy, sizeof(copy)) &&
	       !differs(copy, claim->frame + ETH_HLEN, 7);
}

SEC("classifier")
int tandem_tc(struct __sk_buff *skb)
{
	struct claim *claim = element(&claims, 0);
	struct control *now = element(&control, 0);
	const struct route *route;
	struct interface *in;
	__u32 excess;

	if (!claim || !now || !is_claimed(skb, claim))
		return TC_ACT_UNSPEC;
	claim->frame_length = 0;
	route = &claim->route;
	in = element(&interfaces, route->decision.interface);
	if (in && in->missed)
		in->missed = 0;
	if (claim->pppoe_length && tc_remove_pppoe(skb, claim->packet.key.is_v6))
		return TC_ACT_SHOT;
	if (is_capturing(now))
		capture_tc(skb, route->decision.interface, 0);

	/* These helpers fail only when the kernel is out of memory. */
	excess = trailer(skb->len - ETH_HLEN, claim->packet.length);
	if (excess && bpf_skb_change_tail(skb, skb->len - excess, 0))
		return TC_ACT_SHOT;
	if (claim->packet.key.is_v6 ? tc_rewrite(skb, claim, 1) : tc_rewrite(skb, claim, 0))
		return TC_ACT_SHOT;
	if (skb->vlan_present && bpf_skb_vlan_pop(skb))
		return TC_ACT_SHOT;
	if (route->to.vlan && bpf_skb_vlan_push(skb, bpf_htons(ETH_P_8021Q), route->to.vlan))
		return TC_ACT_SHOT;
	mark_for_queue(skb, now, &claim->packet.key, route);
	count_forwarded(now, route, claim->wire.packets, claim->wire.bytes);
	if (is_capturing(now))
		capture_tc(skb, route->to.interface, SAMPLE_OUTBOUND);
	if (route->to.is_pppoe)
		return tc_send_pppoe(skb, route, &claim->packet);
	return bpf_redirect(route->to.ifindex, 0);
}
