/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* The epoch fences. */
#pragma once

#include "maps.h"
#include "sums.h"

/*
 * The monotonic time of a packet in the current kernel tick, which is at least as recent as the coarse clock and needs no
 * call. The check also fails if another CPU has written only one of the two fields.
 */
static __always_inline __u64 recent_time(volatile struct control *now)
{
	__u64 tick = digest(0, bpf_jiffies64()), time = now->time;

	if (unlikely((time ^ tick) != now->time_check)) {
		time = bpf_ktime_get_ns();
		now->time = time;
		now->time_check = time ^ tick;
	}
	return time;
}

/* A stopped process cannot close its fence, so an epoch is a lease. */
static __always_inline int is_open(const struct gate *gate, __u64 time)
{
	return gate->epoch && time < gate->until;
}

static __always_inline int any_is_open(const struct control *now, __u64 time)
{
#pragma unroll
	for (int group = 0; group < GROUPS; group++)
		if (is_open(&now->gates[group], time))
			return 1;
	return 0;
}

/* Records the first packet of an epoch, for the failover timeline. */
static __always_inline void note_first(struct gate *gate)
{
	__u64 epoch = gate->epoch;

	if (unlikely(gate->first_epoch != epoch)) {
		gate->first_at = bpf_ktime_get_ns();
		/* The exchange orders the two stores on every architecture. */
		__sync_lock_test_and_set(&gate->first_epoch, epoch);
	}
}
