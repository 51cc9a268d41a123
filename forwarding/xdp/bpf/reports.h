/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/*
 * The flows of a new TCP connection report each segment to the session processor, which tracks the state and counts the
 * traffic. They can therefore forward the handshake and the close.
 */
#pragma once

#include "maps.h"
#include "parse.h"

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY_OF_MAPS);
	__uint(max_entries, REPORT_RINGS);
	__uint(key_size, 4);
	__uint(value_size, 4);
	__array(values, struct {
		__uint(type, BPF_MAP_TYPE_RINGBUF);
		__uint(max_entries, 256 << 10);
	});
} report_rings SEC(".maps");

/* Not 0: the ring's reader has stopped polling, and needs a wake-up. */
MAP(report_wakeups, ARRAY, REPORT_RINGS, BPF_F_MMAPABLE, 4, 8);

/* Whether a reporting flow may forward a packet. It may not forward a SYN, invalid flags or SVR metadata. */
static __always_inline int is_reportable(const struct packet *packet)
{
	__u8 flags = packet->changes_state ^ TCP_ACK;

	return flags == (TCP_SYN | TCP_ACK) || (flags & ~TCP_FIN) == TCP_ACK || (flags & ~TCP_ACK) == TCP_RST;
}

/* `target` is the `seen` field of the flow. Returns 0 if user space must handle the packet, as when the ring is full. */
__noinline int report_segment(const struct packet *packet, __u32 target, __u32 packets, __u32 bytes)
{
	void *ring = element(&report_rings, target & ~PASS_SYN_ACK);
	volatile __u64 *needs_wakeup = element(&report_wakeups, target & ~PASS_SYN_ACK);
	struct report *report;

	if (!packet || !ring || !needs_wakeup || ((packet->changes_state & TCP_SYN) && (target & PASS_SYN_ACK)))
		return 0;
	report = bpf_ringbuf_reserve(ring, sizeof(*report), 0);
	if (!report)
		return 0;
	report->key = packet->key;
	report->packets = packets;
	report->bytes = bytes;
	report->tcp_flags = packet->changes_state ^ TCP_ACK;
	/* A reader that sets its flag after this load finds the reservation when it calls poll(2). */
	bpf_ringbuf_submit(report, *needs_wakeup ? 0 : BPF_RB_NO_WAKEUP);
	return 1;
}
