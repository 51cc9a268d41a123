/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* Map layouts. src/layout.rs mirrors them, and the loader checks their sizes. */
#pragma once

#include <linux/filter.h>
#include <linux/types.h>

#define INTERFACES 8192
#define NEXT_HOPS 16384
#define GROUPS 4
/* Devices with AF_XDP sockets, and receive queues of each. */
#define XSK_DEVICES 64
#define QUEUES 64
/* The longest frame that fits into an AF_XDP buffer together with its timestamp. */
#define LONGEST 1784

/* 32-bit words in the source and destination address together. */
#define ADDRESS_WORDS(is_v6) ((is_v6) ? 8 : 2)
/* The IPv4 map stores only the used part of a key or flow. */
#define IPV4_SIZE(type) (sizeof(type) - 24)

/* Set in the `vlan` of a key whose frames arrive in a PPPoE session. */
#define KEY_PPPOE 0x1000

/* One direction of a session, as it arrives. */
struct key {
	__u32 ifindex;
	__u16 vlan;
	__u8 protocol;
	__u8 is_v6;
	__be16 ports[2];
	__be32 addresses[8];
};

#define INGRESS_GROUP(groups) ((groups) & 3)
#define OWNER_GROUP(groups) ((groups) >> 2 & 3)
#define EGRESS_GROUP(groups) ((groups) >> 4 & 3)
#define HAS_ONE_GROUP(groups) (!(((groups) ^ (groups) >> 2) & 15))
#define PRIORITY(groups) ((groups) >> 6 & 3)
#define DSCP(groups) ((groups) >> 8 & 0x3f)
#define SETS_DSCP(groups) ((groups) & 1 << 14)
/* The flow reports each TCP segment instead of counting it; see reports.h. */
#define IS_REPORTING(groups) ((groups) & 1 << 15)

/* The part of a flow that only the node writes. */
struct decision {
	__u16 check; /* the top of the digest of the key and this structure, taken with 0 here */
	__u16 groups; /* redundancy groups, priority and DSCP */
	__u16 next_hop; /* index into `next_hops` */
	__u16 generation; /* of the configuration */
	__u8 mac[6]; /* the destination of arriving frames */
	__u16 interface; /* the ingress: index into `interfaces` and `traffic` */
	__be16 ports[2]; /* after translation */
	__be32 addresses[8];
};

struct flow {
	__u64 packets;
	__u64 bytes; /* of IP packets */
	__u32 seen; /* the last packet: monotonic nanoseconds >> 20. In a reporting flow: its ring and PASS_SYN_ACK. */
	struct decision decision;
};

/* One ring buffer per session processor. */
#define REPORT_RINGS 64
/* User space must see the SYN-ACK, to clamp its MSS option. */
#define PASS_SYN_ACK 0x80000000

/* A TCP segment, or a GSO frame, that a reporting flow has forwarded. */
struct report {
	struct key key;
	__u32 packets, bytes, tcp_flags;
};

/* Flows that one run of `recall` removes. */
#define RECALLS 48

/* A request to remove a flow; `recall` fills in the counters. */
struct recall {
	struct key key;
	__u32 seen;
	__u64 packets, bytes;
};

struct next_hop {
	__u32 ifindex;
	__u8 dst[6];
	__u8 src[6]; /* the virtual MAC address, if there is one */
	__u8 own[6]; /* the device's MAC address; the broadcast address if it must not be used */
	__u16 mtu; /* 0: unresolved */
	__u16 interface;
	__u16 vlan;
	__u16 xdp_cpus; /* native XDP may redirect here from CPUs below this number */
	__u8 to_peer; /* it leads to an SVR waypoint */
	__u8 is_pppoe; /* `pppoe_sessions` has the session of `interface` */
	__u32 check; /* the upper half of the digest of the fields above */
	__u32 used; /* set by packets, cleared by the node */
} __attribute__((aligned(8)));

#define HOOK_NATIVE 1
#define HOOK_GENERIC 2
#define HOOK_TC 4
#define MAX_MISSED 8 /* misses in a row after which the socket filter stops claiming frames: another program can delete the qdisc */

struct interface {
	__u32 hooks; /* where frames that arrive here may be forwarded */
	__u32 missed; /* consecutive frames that the socket filter claimed and the TC program did not see */
};

struct pppoe_session {
	__u8 concentrator[6];
	__be16 id; /* 0: none is established */
};

struct traffic {
	__u64 rx_packets, rx_bytes, tx_packets, tx_bytes;
};

/* A copy of a redundancy group's epoch fence. Times are monotonic nanoseconds. */
struct gate {
	__u64 epoch; /* 0: standby */
	__u64 until; /* the end of the lease */
	__u64 lingers; /* not 0: the node is draining, and must not send from the virtual MAC address */
	__u64 first_epoch; /* the last epoch in which a packet was forwarded */
	__u64 first_at; /* the time of that epoch's first packet */
};

/* The programs read the maps of these features only while the node sets their flag. */
#define FEATURE_CAPTURE 1
#define FEATURE_SHAPING 2

struct control {
	__u64 generation;
	__u64 features;
	struct gate gates[GROUPS];
	__u64 time, time_check; /* see `recent_time` */
};

struct row_key {
	__u32 ifindex, vlan;
};

/* Selects the frames of an interface that go to AF_XDP sockets. */
struct row {
	__u32 first; /* the device's first socket in `processors` */
	__u8 macs[3][6]; /* the accepted destinations */
	__u16 unused;
};

#define FILTER_LENGTH 512
#define MAX_SNAP_LENGTH 65600
#define ANY_INTERFACE 0xffffffff

struct capture {
	__u32 snap_length; /* 0: no capture runs */
	__u32 interface;
	struct sock_filter filter[FILTER_LENGTH];
};

#define SAMPLE_OUTBOUND 1
#define SAMPLE_TC 2
#define SAMPLE_UNFILTERED 4

/* Precedes each captured frame. */
struct sample {
	__u64 time; /* monotonic nanoseconds */
	__u32 length, captured, interface, flags;
};
