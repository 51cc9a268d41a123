/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/*
 * What the fast path and its node tell each other. src/layout.rs says the same in Rust; a test compares the sizes
 * and places with what this file's object carries.
 */
#pragma once

#include <linux/types.h>

/* A device that takes part has one of these places, in `devices` and in `traffic`. */
#define PLACES 64
/* Neighbours that sessions leave to, at once. */
#define NEXT_HOPS 16384
/* Receive queues of a device of which session processors take frames at the driver. */
#define QUEUES 64
/* Longer frames do not fit, with their stamp, into the memory that is shared with session processors. */
#define LONGEST 1784

/* A flow of one direction as it arrives. `where` is the device's index << 8 | protocol. */
struct key4 {
	__be32 src, dst;
	__be16 src_port, dst_port;
	__u32 where;
};

struct key6 {
	__be32 src[4], dst[4];
	__be16 src_port, dst_port;
	__u32 where;
};

/* The packet leaves with other addresses or ports than it came with. */
#define TRANSLATES 1
/* It comes in behind the driver, in a buffer of the kernel's, which every device takes. */
#define GENERIC 2
/* The other flags name redundancy groups, two bits each: of the interface that it comes in by, of its session, of the way out. */
#define GROUPS 4
#define INGRESS_GROUP(flags) ((flags) >> 2 & 3)
#define OWNER_GROUP(flags) ((flags) >> 4 & 3)
#define EGRESS_GROUP(flags) ((flags) >> 6 & 3)

/* What a session processor decided about a flow, and what the fast path counts of it. */
struct decision {
	__u64 packets;
	__u64 bytes; /* of IP packets */
	__u32 seen; /* the last packet: monotonic nanoseconds >> 20 */
	__u16 next_hop; /* place in `next_hops` */
	__u16 generation; /* of the configuration that it was decided under */
	__u16 l3_change; /* what address, TTL and protocol change of the IPv4 header's sum */
	__u16 l4_change; /* what addresses and ports change of the transport's sum */
	__u8 mac[6]; /* whom frames of this flow are for */
	__u8 place; /* of the device that they come in by */
	__u8 flags;
	__be16 src_port, dst_port; /* as they leave */
};

struct flow4 {
	struct decision head;
	__be32 src, dst; /* as they leave */
};

struct flow6 {
	struct decision head;
	__be32 src[4], dst[4];
};

/* So many flows are taken back by one run of `recall`: their orders fit into a frame. */
#define RECALLS 48

/* The node names a flow that it takes back, and finds here what was counted of it. */
struct recall {
	union {
		struct key4 four;
		struct key6 six;
	} key;
	__u32 is_six;
	__u32 seen;
	__u64 packets, bytes;
};

/* A neighbour. Written by the node while packets read it: `version` is odd meanwhile. */
struct next_hop {
	__u32 version;
	__u16 mtu; /* 0: ask the session processor */
	__u8 dst[6];
	__u8 src[6]; /* ours: the virtual router's where there is one */
	__u8 own[6]; /* that of the device itself */
	__u16 place; /* of the device that it is behind */
	__u16 needs; /* flags without which a flow's frames would vanish at that device */
	__u32 used; /* set by packets, cleared by the node */
};

/* The one word that a redundancy group's takeover changes, and what goes with it. */
struct gate {
	__u64 epoch; /* 0: this node stands by for the group and forwards nothing of it */
	__u64 until; /* the epoch counts no longer, unless the node says so again: monotonic nanoseconds */
	__u64 lingers; /* not 0: another node takes over, and switches have to look for the virtual router there */
	__u64 first_epoch; /* the last epoch under which something was forwarded here, */
	__u64 first_at; /* and when that began: monotonic nanoseconds */
};

struct control {
	__u64 generation;
	struct gate gates[GROUPS];
};

/* How session processors take frames of a device at the driver. */
struct row {
	__u32 first; /* of its sockets in `processors`, one for each receive queue */
	__u8 macs[3][6]; /* whom frames are for that they take: its own address and its virtual ones */
	__u16 unused;
};

/* Stands before a frame that a session processor takes at the driver. */
struct stamp {
	__u64 came; /* monotonic nanoseconds */
};

struct traffic {
	__u64 packets, bytes;
};
