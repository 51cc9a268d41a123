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

/*
 * Holds the hash table of each part of one address family's flows, and its predecessor while the node moves flows to larger
 * ones. Parts can share a table.
 */
#define PART_BITS 4
#define CURRENT 0
#define PREVIOUS (1 << PART_BITS)
#define FLOW_TABLES(name, key_bytes, value_bytes)               \
	struct {                                                \
		__uint(type, BPF_MAP_TYPE_ARRAY_OF_MAPS);       \
		__uint(max_entries, 2 << PART_BITS);            \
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

/* Mirrors `part_of` in flow_table.rs. */
static __always_inline __u32 part_of(const struct key *key)
{
	__u32 ports;

	__builtin_memcpy(&ports, key->ports, sizeof(ports));
	return (ports ^ key->addresses[0] ^ key->addresses[1]) * 0x9e3779b1 >> (32 - PART_BITS);
}

static __always_inline struct flow *find_flow(void *tables, const struct key *key)
{
	void *table = element(tables, CURRENT + part_of(key));
	struct flow *flow = table ? bpf_map_lookup_elem(table, key) : NULL;

	if (likely(flow))
		return flow;
	table = element(tables, PREVIOUS + part_of(key));
	return table ? bpf_map_lookup_elem(table, key) : NULL;
}
