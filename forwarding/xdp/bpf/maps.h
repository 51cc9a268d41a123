/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* The maps that the node shares with the programs. */
#pragma once

#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>

#include "fast_path.h"

#define MAP(name, kind, entries, flags, key_bytes, value_bytes) \
	struct {                                                \
		__uint(type, BPF_MAP_TYPE_##kind);              \
		__uint(max_entries, entries);                   \
		__uint(map_flags, flags);                       \
		__uint(key_size, key_bytes);                    \
		__uint(value_size, value_bytes);                \
	} name SEC(".maps")

/* The loader sets the number of flows. */
MAP(flows4, HASH, 1, BPF_F_NO_PREALLOC, IPV4_SIZE(struct key), IPV4_SIZE(struct flow));
MAP(flows6, HASH, 1, BPF_F_NO_PREALLOC, sizeof(struct key), sizeof(struct flow));
MAP(next_hops, ARRAY, NEXT_HOPS, BPF_F_MMAPABLE, 4, sizeof(struct next_hop));
MAP(control, ARRAY, 1, BPF_F_MMAPABLE, 4, sizeof(struct control));
MAP(interfaces, ARRAY, INTERFACES, BPF_F_MMAPABLE, 4, sizeof(struct interface));
MAP(traffic, PERCPU_ARRAY, INTERFACES, 0, 4, sizeof(struct traffic));
/* The indexes of the devices that have a tagged interface. */
MAP(trunks, HASH, INTERFACES, BPF_F_NO_PREALLOC, 4, 4);
MAP(rows, HASH, INTERFACES, BPF_F_NO_PREALLOC, sizeof(struct row_key), sizeof(struct row));
MAP(processors, XSKMAP, XSK_DEVICES * QUEUES, 0, 4, 4);
MAP(capture, ARRAY, 1, 0, 4, sizeof(struct capture));
MAP(samples_lost, ARRAY, 1, 0, 4, 8);

struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, 4 << 20);
} samples SEC(".maps");

static __always_inline void *element(void *map, __u32 key)
{
	return bpf_map_lookup_elem(map, &key);
}
