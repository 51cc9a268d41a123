/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* The XDP level. It forwards a frame, gives it to an AF_XDP socket, or passes it on to the TC level. */
#pragma once

#include "capture.h"
#include "forward.h"
#include "shaping.h"
#include "pppoe.h"

#define VLAN_HLEN 4
/* wire::presence::CALLERS, the source ports of the node's own connections. */
#define CALLERS 0x7440
#define CALLERS_MASK 0xffc0
#define CHUNK 128

/* Whether `length` bytes at `offset` have a valid checksum. Jumbo frames are not checked and count as invalid. */
__noinline int adds_up(struct xdp_md *ctx, __u32 offset, __u32 length, __u32 sum)
{
#pragma nounroll
	for (__u32 done = 0; done < LONGEST; done += CHUNK) {
		__be32 chunk[CHUNK / 4] = {};
		__u64 last = length - done - 1;

		barrier_var(last);
		if (last >= CHUNK)
			last = CHUNK - 1;
		if (bpf_xdp_load_bytes(ctx, offset + done, chunk, last + 1))
			return 0;
		sum = bpf_csum_diff(NULL, 0, chunk, CHUNK, sum);
		if (length <= done + CHUNK)
			return fold(sum) == 0xffff;
	}
	return 0;
}

/*
 * With checksum offload, a local sender writes only the pseudo-header sum, and XDP cannot see the kernel's flag for that.
 * One complete checksum in 65,536 has the same value. It is verified, because passing the packet on would reorder it.
 */
static __always_inline int lacks_sum(struct xdp_md *ctx, const struct packet *packet, __u32 l2, int is_v6)
{
	__u32 length = packet->length - IP_HLEN(is_v6);
	__u32 pseudo = pseudo_header_sum(packet, is_v6);

	return unlikely(packet->sum == pseudo) && !adds_up(ctx, l2 + IP_HLEN(is_v6), length, pseudo);
}

/* Gives a frame for one of the node's interfaces to the queue's AF_XDP socket, preceded by its arrival time. */
__noinline int to_processor(struct xdp_md *ctx, __u32 vlan)
{
	struct row_key key = { ctx->ingress_ifindex, vlan };
	struct row *row = bpf_map_lookup_elem(&rows, &key);
	void *frame = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	__u32 socket = ctx->rx_queue_index;
	__u64 *stamp;

	if (!row || socket >= QUEUES || frame + ETH_HLEN > end || frame + LONGEST < end)
		return XDP_PASS;
	if (!same_mac(frame, row->macs[0]) && !same_mac(frame, row->macs[1]) && !same_mac(frame, row->macs[2]))
		return XDP_PASS;
	socket += row->first;
	if (!element(&processors, socket) || bpf_xdp_adjust_head(ctx, -(int)sizeof(*stamp)))
		return XDP_PASS;
	stamp = (void *)(long)ctx->data;
	if ((void *)(stamp + 1) > (void *)(long)ctx->data_end)
		return XDP_DROP;
	*stamp = bpf_ktime_get_ns();
	return bpf_redirect_map(&processors, socket, XDP_DROP);
}

/*
 * Replaces the `l2` bytes before the IP packet of `length` bytes, which end with its EtherType. Then cuts `excess` bytes
 * from the end, and redirects the frame.
 */
static __always_inline int xdp_send(struct xdp_md *ctx, const struct control *now, const struct next_hop *to, __u32 l2,
				    __u32 length, __u32 excess)
{
	__u32 inserted;
	half *frame;
	int shift;

	inserted = (to->vlan ? VLAN_HLEN : 0) + (to->is_pppoe ? PPPOE_HLEN : 0);
	shift = l2 - ETH_HLEN - inserted;
	if ((excess && bpf_xdp_adjust_tail(ctx, -(int)excess)) || (shift && bpf_xdp_adjust_head(ctx, shift)))
		return XDP_DROP;
	frame = (void *)(long)ctx->data;
	if ((void *)frame + ETH_HLEN + VLAN_HLEN + PPPOE_HLEN > (void *)(long)ctx->data_end)
		return XDP_DROP;
	write_macs(frame, to);
	if (to->vlan) {
		frame[6] = bpf_htons(ETH_P_8021Q);
		frame[7] = bpf_htons(to->vlan);
	}
	if (is_capturing(now))
		capture_xdp(ctx, inserted, to->interface, SAMPLE_OUTBOUND);
	if (to->is_pppoe && write_pppoe((void *)(frame + (to->vlan ? 8 : 6)), to->interface, length))
		return XDP_DROP;
	return bpf_redirect(to->ifindex, 0);
}

static __always_inline int may_redirect(const struct control *now, const struct route *route)
{
	struct interface *in = element(&interfaces, route->decision.interface);
	__u32 hooks = in ? in->hooks : 0;

	/* XDP bypasses every qdisc. */
	if (queue_of(now, route))
		return 0;
	return (hooks & HOOK_GENERIC) || ((hooks & HOOK_NATIVE) && bpf_get_smp_processor_id() < route->to.xdp_cpus);
}

static __always_inline int xdp_ip(struct xdp_md *ctx, __u32 l2, __u16 vlan, int is_v6)
{
	void *frame = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end, *l3 = frame + l2;
	struct control *now = element(&control, 0);
	__u32 available = end - l3, excess;
	struct packet packet;
	struct pppoe *header;
	struct change change;
	struct route route;
	struct flow *flow;
	__u64 time;

	if (!now)
		return XDP_PASS;
	packet.key.ifindex = ctx->ingress_ifindex;
	packet.key.vlan = vlan;
	if (!parse(l3, end, available, &packet, is_v6) || lacks_sum(ctx, &packet, l2, is_v6))
		return XDP_PASS;
	time = recent_time(now);
	flow = find_route(&packet, frame, packet.length, now, time, &route, is_v6);
	if (unlikely(!flow)) {
		if (!any_is_open(now, time))
			return XDP_PASS;
		/* The node's own connections use a separate packet socket. */
		if (packet.key.protocol == IPPROTO_TCP && (bpf_ntohs(packet.key.ports[1]) & CALLERS_MASK) == CALLERS)
			return XDP_PASS;
		return to_processor(ctx, vlan & VLAN_ID_MASK);
	}
	if (unlikely(!may_redirect(now, &route)))
		return XDP_PASS;
	header = l3 - sizeof(*header);
	if ((vlan & KEY_PPPOE) && !is_in_session(header, frame + ETH_ALEN, route.decision.interface, packet.length, available))
		return XDP_PASS;
	if (!count_flow(flow, &packet, &route.decision, 1, packet.length, time, is_v6))
		return XDP_PASS;
	if (vlan & KEY_PPPOE)
		header->protocol = ip_ether_type(is_v6);
	if (is_capturing(now))
		capture_xdp(ctx, l2 - ETH_HLEN, route.decision.interface, 0);

	change = rewrite(l3, &packet, &route.decision, is_v6);
	if (change.pseudo_header | change.ports) {
		half *sum = l3 + IP_HLEN(is_v6) + checksum_at(packet.key.protocol);
		__u16 new;

		/* `parse` has checked this, but the verifier of Linux 6.1 forgets the protocol in between. */
		if ((void *)(sum + 1) > end)
			return XDP_DROP;
		new = changed(*sum, change.pseudo_header + change.ports);
		if (packet.key.protocol != IPPROTO_UDP)
			*sum = new;
		else if (*sum)
			*sum = new ? new : 0xffff;
	}
	count_forwarded(now, &route, 1, packet.length);
	excess = trailer(available, packet.length);
	if (l2 != ETH_HLEN || route.to.vlan || route.to.is_pppoe || excess || is_capturing(now))
		return xdp_send(ctx, now, &route.to, l2, packet.length, excess);
	write_macs(frame, &route.to);
	return bpf_redirect(route.to.ifindex, 0);
}

SEC("xdp")
int fast_path(struct xdp_md *ctx)
{
	half *frame = (void *)(long)ctx->data;
	__u32 l2 = ETH_HLEN;
	__u16 type, vlan = 0;

	if ((void *)frame + ETH_HLEN + VLAN_HLEN + PPPOE_HLEN > (void *)(long)ctx->data_end)
		return XDP_PASS;
	type = frame[6];
	/* The commonest frames get a copy of the code without VLAN and PPPoE. */
	if (type == bpf_htons(ETH_P_IP))
		return xdp_ip(ctx, ETH_HLEN, 0, 0);
	if (type == bpf_htons(ETH_P_8021Q)) {
		vlan = bpf_ntohs(frame[7]) & VLAN_ID_MASK;
		type = frame[8];
		l2 += VLAN_HLEN;
	}
	if (type == bpf_htons(ETH_P_PPP_SES)) {
		l2 += PPPOE_HLEN;
		type = pppoe_inner_type((void *)frame + l2 - sizeof(struct pppoe));
		vlan |= KEY_PPPOE;
	}
	if (type == bpf_htons(ETH_P_IP))
		return xdp_ip(ctx, l2, vlan, 0);
	if (type == bpf_htons(ETH_P_IPV6))
		return xdp_ip(ctx, l2, vlan, 1);
	return XDP_PASS;
}
