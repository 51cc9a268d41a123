/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* For which redundancy groups this node forwards. */
#pragma once

#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>

#include "fast_path.h"

/* A node that stands still cannot say that another one has taken over: so an epoch counts for a while only. */
static __always_inline int is_open(const struct gate *gate, __u64 time)
{
	return gate->epoch && time < gate->until;
}

/* For any group. */
static __always_inline int forwards(const struct control *now, __u64 time)
{
#pragma unroll
	for (int group = 0; group < GROUPS; group++)
		if (is_open(&now->gates[group], time))
			return 1;
	return 0;
}

/* A packet is forwarded: the film of a takeover ends with the first one. */
static __always_inline void note_first(struct gate *gate)
{
	__u64 epoch = gate->epoch;

	if (gate->first_epoch != epoch) {
		gate->first_at = bpf_ktime_get_ns();
		gate->first_epoch = epoch;
	}
}
