/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* Marks the frames that must pass a shaping queue. types::shaping::QueueMark describes the mark. */
#pragma once

#include <linux/pkt_cls.h>

#include "forward.h"

#define MARK_TAG_MASK 0xe0000000
#define MARK_TAG 0xa0000000
#define MARK_DEVICE_SHIFT 21
#define MARK_DOWNLOAD (1 << 15)
#define MARK_FENCED (1 << 14)
#define MARK_GROUP_SHIFT 12
#define MARK_PRIORITY_SHIFT 10
#define MARK_HOST_MASK 0x3ff

/* The marks of an interface's queues; 0 for a direction that is not shaped. */
struct queues {
	__u32 upload, download;
};

MAP(queues, ARRAY, INTERFACES, 0, 4, sizeof(struct queues));

/* The mark of the queue that a route's frames must pass, or 0. */
static __always_inline __u32 queue_of(const struct control *now, const struct route *route)
{
	const struct queues *found;

	if (likely(!(now->features & FEATURE_SHAPING)))
		return 0;
	found = element(&queues, route->to.interface);
	if (found && found->upload)
		return found->upload;
	found = element(&queues, route->decision.interface);
	return found ? found->download : 0;
}

static __always_inline __u32 host_hash(const __be32 *address, int is_v6)
{
	__u32 folded = bpf_ntohl(is_v6 ? address[0] ^ address[1] ^ address[2] ^ address[3] : address[0]);

	return (((folded >> 8) * 0x9e3779b1 >> 22) + (folded & 0xff)) & MARK_HOST_MASK;
}

static __always_inline void mark_for_queue(struct __sk_buff *skb, const struct control *now, const struct key *key,
					   const struct route *route)
{
	const struct decision *decision = &route->decision;
	__u32 mark = queue_of(now, route);

	if (!mark)
		return;
	/* The inner host is the source before translation, or the destination after it. */
	if (mark & MARK_DOWNLOAD)
		mark |= key->is_v6 ? host_hash(decision->addresses + 4, 1) : host_hash(decision->addresses + 1, 0);
	else
		mark |= host_hash(key->addresses, key->is_v6);
	if (!same_mac(route->to.src, route->to.own))
		mark |= MARK_FENCED | EGRESS_GROUP(decision->groups) << MARK_GROUP_SHIFT;
	mark |= PRIORITY(decision->groups) << MARK_PRIORITY_SHIFT;
	skb->mark = mark | (route->to.ifindex & 0xff) << MARK_DEVICE_SHIFT;
}

/* Holds `tandem_alive`. The kernel empties a program array when the last process closes it. */
MAP(liveness, PROG_ARRAY, 1, 0, 4, 4);

SEC("classifier")
int tandem_alive(struct __sk_buff *skb __attribute__((unused)))
{
	return TC_ACT_UNSPEC;
}

/*
 * Runs at TC egress, which a frame passes again after its queue. A node that is no longer active must not send from the
 * virtual MAC address. The filter outlives a killed process, whose peer takes over before the lease expires.
 */
SEC("classifier")
int tandem_fence(struct __sk_buff *skb)
{
	const struct control *now = element(&control, 0);
	const struct gate *gate;
	__u32 mark = skb->mark;

	if (!now || (mark & (MARK_TAG_MASK | MARK_FENCED)) != (MARK_TAG | MARK_FENCED))
		return TC_ACT_UNSPEC;
	gate = &now->gates[mark >> MARK_GROUP_SHIFT & 3];
	if (!gate->lingers && is_open(gate, bpf_ktime_get_coarse_ns()))
		bpf_tail_call(skb, &liveness, 0);
	return TC_ACT_SHOT;
}
