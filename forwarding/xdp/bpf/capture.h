/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* Copies forwarded frames that match the capture filter to a ring buffer, without their VLAN tag and PPPoE header. */
#pragma once

#include <linux/if_ether.h>

#include "classic.h"

static __always_inline int is_capturing(const struct control *now)
{
	return unlikely(now->features & FEATURE_CAPTURE);
}

/* Copies up to `room` bytes of a frame, and skips the `tag` bytes after the MAC addresses. Returns 0 on success. */
static __always_inline int copy_frame(void *ctx, int is_xdp, __u32 tag, void *to, __u64 length, __u32 room)
{
	barrier_var(length);
	if (length > room)
		length = room;
	barrier_var(length);
	if (length < ETH_HLEN)
		return -1;
	if (!is_xdp)
		return bpf_skb_load_bytes(ctx, 0, to, length);
	return bpf_xdp_load_bytes(ctx, tag, to, length) || bpf_xdp_load_bytes(ctx, 0, to, 2 * ETH_ALEN);
}

/* Returns 0 if the frame is lost. */
static __always_inline int submit(void *ctx, int is_xdp, __u32 tag, const struct sample *header, __u32 room)
{
	struct sample *sample = bpf_ringbuf_reserve(&samples, sizeof(*sample) + room, 0);

	if (!sample)
		return 0;
	*sample = *header;
	if (copy_frame(ctx, is_xdp, tag, sample + 1, header->captured, room)) {
		bpf_ringbuf_discard(sample, BPF_RB_NO_WAKEUP);
		return 0;
	}
	bpf_ringbuf_submit(sample, BPF_RB_NO_WAKEUP);
	return 1;
}

static __always_inline int capture_frame(void *ctx, int is_xdp, __u32 tag, __u32 length, __u32 interface, __u32 flags)
{
	struct sample header = { .length = length, .interface = interface, .flags = flags };
	struct capture *settings = element(&capture, 0);
	struct machine *m = element(&machines, 0);
	__u32 limit;
	__u64 *lost;
	int verdict, is_kept;

	if (!settings || !m || (settings->interface != ANY_INTERFACE && settings->interface != interface))
		return 0;
	limit = settings->snap_length;
	__builtin_memset(m, 0, __builtin_offsetof(struct machine, frame));
	m->length = length;
	if (!limit || copy_frame(ctx, is_xdp, tag, m->frame, length, FILTER_BYTES))
		return 0;
	verdict = classic_run();
	if (verdict == NO_MATCH)
		return 0;
	if (verdict == UNDECIDED) {
		header.flags |= SAMPLE_UNFILTERED;
		limit = MAX_SNAP_LENGTH;
	}
	header.captured = length < limit ? length : limit;
	header.time = bpf_ktime_get_ns();
	/* The size of a reservation must be a constant. */
	if (header.captured <= 256)
		is_kept = submit(ctx, is_xdp, tag, &header, 256);
	else if (header.captured <= 1536)
		is_kept = submit(ctx, is_xdp, tag, &header, 1536);
	else if (header.captured <= 9216)
		is_kept = submit(ctx, is_xdp, tag, &header, 9216);
	else
		is_kept = submit(ctx, is_xdp, tag, &header, MAX_SNAP_LENGTH);
	if (!is_kept && (lost = element(&samples_lost, 0)))
		__sync_fetch_and_add(lost, 1);
	return 0;
}

__noinline int capture_xdp(struct xdp_md *ctx, __u32 tag, __u32 interface, __u32 flags)
{
	return capture_frame(ctx, 1, tag, bpf_xdp_get_buff_len(ctx) - tag, interface, flags);
}

__noinline int capture_tc(struct __sk_buff *skb, __u32 interface, __u32 flags)
{
	return capture_frame(skb, 0, 0, skb->len, interface, flags | SAMPLE_TC);
}
