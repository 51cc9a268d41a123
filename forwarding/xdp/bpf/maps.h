/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* The maps that the node shares with the programs. */
#pragma once

#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>

#include "compiler.h"
#include "fast_path.h"

#define MAP(name, kind, entries, flags, key_bytes, value_bytes) \
	struct {                                                \
		__uint(type, BPF_MAP_TYPE_##kind);              \
		__uint(max_entries, entries);                   \
		__uint(map_flags, flags);                       \
		__uint(key_size, key_bytes);                    \
		__uint(value_size, value_bytes);                \
	} name SEC(".maps")

/* Holds the hash table of one address family, and its predecessor while the node moves flows to a larger one. */
#define CURRENT 0
#define PREVIOUS 1
#define FLOW_TABLES(name, key_bytes, value_bytes)               \
	struct {                                                \
		__uint(type, BPF_MAP_TYPE_ARRAY_OF_MAPS);       \
		__uint(max_entries, 2);                         \
		__uint(key_size, 4);                            \
		__uint(value_size, 4);                          \
		__array(values, struct {                        \
			__uint(type, BPF_MAP_TYPE_HASH);        \
			__uint(max_entries, 1);                 \
			__uint(map_flags, BPF_F_NO_PREALLOC);   \
			__uint(key_size, key_bytes);            \
			__uint(value_size, value_bytes);        \
		});                                             \
	} name SEC(".maps")

FLOW_TABLES(tables4, IPV4_SIZE(struct key), IPV4_SIZE(struct flow));
FLOW_TABLES(tables6, sizeof(struct key), sizeof(struct flow));
MAP(next_hops, ARRAY, NEXT_HOPS, BPF_F_MMAPABLE, 4, sizeof(struct next_hop));
MAP(control, ARRAY, 1, BPF_F_MMAPABLE, 4, sizeof(struct control));
MAP(interfaces, ARRAY, INTERFACES, BPF_F_MMAPABLE, 4, sizeof(struct interface));
MAP(pppoe_sessions, ARRAY, INTERFACES, 0, 4, sizeof(struct pppoe_session));
/* The index of the device that segments frames for PPPoE, or 0. */
MAP(segmenter, ARRAY, 1, 0, 4, 4);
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

static __always_inline struct flow *find_flow(void *tables, const struct key *key)
{
	void *table = element(tables, CURRENT);
	struct flow *flow = table ? bpf_map_lookup_elem(table, key) : NULL;

	if (likely(flow))
		return flow;
	table = element(tables, PREVIOUS);
	return table ? bpf_map_lookup_elem(table, key) : NULL;
}
