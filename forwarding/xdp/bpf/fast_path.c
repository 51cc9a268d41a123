// SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0
/*
 * The fast path: repeats for each packet of a flow what a session processor has decided about it.
 *
 *   frame ─► read ─► known flow? ─► may it be repeated? ─► rewrite, count ─► out by another device
 *              │          │                 │
 *              └──────────┴─────────────────┴─► the session processor, with the frame untouched
 *
 * It has no opinion of its own: whatever is not plain (fragments, options, SYN, FIN, RST, a TTL that ends, a packet
 * that is too big, a header that contradicts itself, an unknown flow) goes to the session processor, which also counts
 * its end. Up to there no byte is changed.
 *
 * The way there is short for packets whose transport was read: a socket at the driver (`processor`). All other frames
 * (ARP, VRRP, hellos, fragments, what a neighbour on this host left unfinished) pass through the kernel, which can say more of
 * them, to a packet socket.
 */
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#include "fast_path.h"
#include "gates.h"
#include "sums.h"

/* UDP (RFC 5881 §4, RFC 5883 §5) */
#define BFD_CONTROL 3784
#define BFD_MULTIHOP 4784
/* Between peers: wire::svr::PORT. A hello has its metadata behind so many bytes of BFD. */
#define PEERS 1280
#define BFD_LEN 24
/* Identifier of the pings that the node sends itself: wire::presence::PING. */
#define PING 0x7461
/* Ports from which it opens connections itself: wire::presence::CALLERS. */
#define CALLERS 0x7440
#define CALLERS_MASK 0xffc0
#define ICMP_ECHO_REPLY 0
#define ICMP_ECHO 8
#define ICMPV6_ECHO 128
#define ICMPV6_ECHO_REPLY 129

#define TCP_FIN_SYN_RST 0x07
#define TCP_ACK 0x10

/* Room is made by the node, for as many flows as it allows sessions. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 1);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct key4);
	__type(value, struct flow4);
} flows4 SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 1);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct key6);
	__type(value, struct flow6);
} flows6 SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, NEXT_HOPS);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct next_hop);
} next_hops SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct control);
} control SEC(".maps");

/* From one device to another: row by row. */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, PLACES *PLACES);
	__type(key, __u32);
	__type(value, struct traffic);
} traffic SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_DEVMAP);
	__uint(max_entries, PLACES);
	__type(key, __u32);
	__type(value, __u32);
} devices SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PLACES);
	__type(key, __u32);
	__type(value, struct row);
} rows SEC(".maps");

/* Sockets of session processors, one for each receive queue: row by row. */
struct {
	__uint(type, BPF_MAP_TYPE_XSKMAP);
	__uint(max_entries, PLACES *QUEUES);
	__type(key, __u32);
	__type(value, __u32);
} processors SEC(".maps");

/* What the transport's header says, as far as flows are told apart by it. */
struct transport {
	__be16 src_port, dst_port;
	__u8 protocol;
	__u8 is_request; /* of an echo */
	__u8 decides; /* a connection begins or ends, or metadata comes: the session processor has to see it */
	__u16 sum; /* of TCP and UDP */
};

/* Whether a payload begins like a peer's metadata (wire::svr::COOKIE): it is some, or has to be told from it. */
static __always_inline int has_cookie(void *payload, void *end)
{
	__be32 *words = payload;

	return payload + 8 <= end && words[0] == bpf_htonl(0x4c48dbc6) && words[1] == bpf_htonl(0xddf6670c);
}

/* Reads the transport's header, `length` bytes of which the IP packet has; 0 unless it is plain. */
static __always_inline int read_transport(void *l4, void *end, __u32 length, struct transport *out)
{
	__be16 *ports = l4;
	__u8 *bytes = l4;

	switch (out->protocol) {
	case IPPROTO_UDP: {
		__u32 said;

		if (l4 + 8 > end)
			return 0;
		said = bpf_ntohs(ports[2]);
		if (said < 8 || said > length)
			return 0;
		/* The node hears its own beside its session processors, by a socket of the kernel's. */
		if (ports[1] == bpf_htons(BFD_CONTROL) || ports[1] == bpf_htons(BFD_MULTIHOP))
			return 0;
		/* By the kernel a hello has a queue apart from plain packets, so that many of those take no path down. */
		if (ports[1] == bpf_htons(PEERS) && has_cookie(l4 + 8 + BFD_LEN, end))
			return 0;
		out->decides = has_cookie(l4 + 8, end);
		out->sum = ports[3];
		break;
	}
	case IPPROTO_TCP: {
		__u32 header;

		if (l4 + 20 > end)
			return 0;
		header = (bytes[12] >> 4) * 4;
		if (header < 20 || header > length)
			return 0;
		out->decides = (bytes[13] & (TCP_FIN_SYN_RST | TCP_ACK)) != TCP_ACK || has_cookie(l4 + header, end);
		out->sum = ports[8];
		break;
	}
	case IPPROTO_ICMP:
	case IPPROTO_ICMPV6: {
		int is_v6 = out->protocol == IPPROTO_ICMPV6;

		if (l4 + 8 > end || length < 8 || bytes[1])
			return 0;
		/* As in a flow key: a request has its identifier as source port, a reply as destination port. */
		if (bytes[0] == (is_v6 ? ICMPV6_ECHO : ICMP_ECHO)) {
			out->is_request = 1;
			out->src_port = ports[2];
			out->dst_port = 0;
		} else if (bytes[0] == (is_v6 ? ICMPV6_ECHO_REPLY : ICMP_ECHO_REPLY)) {
			if (ports[2] == bpf_htons(PING))
				return 0;
			out->is_request = 0;
			out->src_port = 0;
			out->dst_port = ports[2];
		} else {
			return 0;
		}
		return 1;
	}
	default:
		return 0;
	}
	out->src_port = ports[0];
	out->dst_port = ports[1];
	return 1;
}

/* Gives the transport's header its new ports and its new sum. */
static __always_inline void write_transport(void *l4, const struct transport *was,
					    const struct decision *flow)
{
	__be16 *words = l4;

	switch (was->protocol) {
	case IPPROTO_UDP:
		words[0] = flow->src_port;
		words[1] = flow->dst_port;
		/* None was sent, and none is needed. */
		if (words[3]) {
			__u16 sum = changed(words[3], flow->l4_change);

			words[3] = sum ? sum : 0xffff;
		}
		break;
	case IPPROTO_TCP:
		words[0] = flow->src_port;
		words[1] = flow->dst_port;
		words[8] = changed(words[8], flow->l4_change);
		break;
	default:
		words[2] = was->is_request ? flow->src_port : flow->dst_port;
		words[1] = changed(words[1], flow->l4_change);
		break;
	}
}

static __always_inline int is_for(const struct ethhdr *frame, const __u8 *address)
{
	const __u8 *mac = frame->h_dest;

	return *(__u16 *)mac == *(__u16 *)address && *(__u16 *)(mac + 2) == *(__u16 *)(address + 2) &&
	       *(__u16 *)(mac + 4) == *(__u16 *)(address + 4);
}

/* Whether the decision stands: same configuration, the frame is for us, and so is its session. */
static __always_inline int stands(const struct decision *flow, const struct control *now, __u64 time,
				  const struct ethhdr *frame)
{
	return flow->generation == (__u16)now->generation && is_for(frame, flow->mac) &&
	       is_open(&now->gates[INGRESS_GROUP(flow->flags)], time) &&
	       is_open(&now->gates[OWNER_GROUP(flow->flags)], time);
}

/* A neighbour as it was at one moment; 0 if it cannot take the packet, or is just being changed. */
static __always_inline int read_next_hop(const struct decision *flow, __u32 length, struct next_hop *out)
{
	__u32 place = flow->next_hop;
	struct next_hop *known = bpf_map_lookup_elem(&next_hops, &place);
	__u32 version;

	if (!known)
		return 0;
	version = *(volatile __u32 *)&known->version;
	barrier();
	*out = *known;
	barrier();
	if ((version & 1) || version != *(volatile __u32 *)&known->version || length > out->mtu)
		return 0;
	if (out->needs & ~flow->flags)
		return 0;
	/* Read first: the line stays shared until the node clears the mark. */
	if (!out->used)
		known->used = 1;
	return 1;
}

static __always_inline void count(struct decision *flow, __u32 egress, __u32 length,
				  struct control *now, __u64 time)
{
	__u32 cell = flow->place * PLACES + egress;
	struct traffic *sum = bpf_map_lookup_elem(&traffic, &cell);

	if (sum) {
		sum->packets += 1;
		sum->bytes += length + ETH_HLEN;
	}
	/* Packets of one flow may come in on several processors. */
	__sync_fetch_and_add(&flow->packets, 1);
	__sync_fetch_and_add(&flow->bytes, length);
	flow->seen = time >> 20;
	note_first(&now->gates[INGRESS_GROUP(flow->flags)]);
	note_first(&now->gates[EGRESS_GROUP(flow->flags)]);
}

/* `rest`: bytes behind the packet. What a sender or a switch has put there is for nobody beyond this router. */
static __always_inline int send(struct xdp_md *ctx, struct ethhdr *frame, __u32 rest,
				const struct next_hop *to, const struct gate *gate, __u64 time)
{
	__u64 length = (void *)(long)ctx->data_end - (void *)frame;

	__builtin_memcpy(frame->h_dest, to->dst, ETH_ALEN);
	if (gate->lingers || !is_open(gate, time))
		__builtin_memcpy(frame->h_source, to->own, ETH_ALEN);
	else
		__builtin_memcpy(frame->h_source, to->src, ETH_ALEN);
	/* Shorter frames are filled up on the wire, and devices may expect that done. */
	if (rest && length > ETH_ZLEN) {
		if (rest > length - ETH_ZLEN)
			rest = length - ETH_ZLEN;
		if (bpf_xdp_adjust_tail(ctx, -(int)rest))
			return XDP_DROP;
	}
	return bpf_redirect_map(&devices, to->place, XDP_DROP);
}

/*
 * To the session processor: by its socket at the driver if it has one for this queue, else through the kernel. What comes
 * by the socket has a stamp before it. Frames for others on this host (a macvlan's, a group's) are not ours to take.
 */
static __always_inline int processor(struct xdp_md *ctx, const struct ethhdr *frame, const struct transport *transport)
{
	__u32 device = ctx->ingress_ifindex, place = ctx->rx_queue_index;
	struct row *row = bpf_map_lookup_elem(&rows, &device);
	struct stamp *stamp;

	/* An answer on one of the node's own connections goes where it was asked; a session's comes by the kernel then. */
	if (transport->protocol == IPPROTO_TCP && (bpf_ntohs(transport->dst_port) & CALLERS_MASK) == CALLERS)
		return XDP_PASS;
	if (!row || place >= QUEUES || ctx->data_end - ctx->data > LONGEST)
		return XDP_PASS;
	if (!is_for(frame, row->macs[0]) && !is_for(frame, row->macs[1]) && !is_for(frame, row->macs[2]))
		return XDP_PASS;
	place += row->first;
	if (!bpf_map_lookup_elem(&processors, &place) || bpf_xdp_adjust_head(ctx, -(int)sizeof(*stamp)))
		return XDP_PASS;
	stamp = (void *)(long)ctx->data;
	if ((void *)(stamp + 1) > (void *)(long)ctx->data_end)
		return XDP_DROP;
	stamp->came = bpf_ktime_get_ns();
	return bpf_redirect_map(&processors, place, XDP_DROP);
}

static __always_inline int ipv4(struct xdp_md *ctx, struct ethhdr *frame, void *end,
				struct control *now, __u64 time)
{
	struct iphdr *ip = (void *)(frame + 1);
	void *l4 = ip + 1;
	__u16 *words = (void *)ip;
	struct transport transport = {};
	struct next_hop to;
	struct key4 key;
	struct flow4 *flow;
	__u32 length, sum = 0;

	if (l4 > end || ip->version != 4 || ip->ihl != 5 || ip->ttl <= 1)
		return XDP_PASS;
	if (ip->frag_off & bpf_htons(0x3fff))
		return XDP_PASS;
#pragma unroll
	for (int i = 0; i < 10; i++)
		sum += words[i];
	if (fold(sum) != 0xffff)
		return XDP_PASS;
	length = bpf_ntohs(ip->tot_len);
	if (length < sizeof(*ip) || length > end - (void *)ip)
		return XDP_PASS;
	transport.protocol = ip->protocol;
	if (ip->protocol == IPPROTO_ICMPV6 || !read_transport(l4, end, length - sizeof(*ip), &transport))
		return XDP_PASS;

	key.src = ip->saddr;
	key.dst = ip->daddr;
	key.src_port = transport.src_port;
	key.dst_port = transport.dst_port;
	sum = words[6] + words[7] + words[8] + words[9];
	if (lacks_sum(transport.sum, transport.protocol, sum, l4, end, length - sizeof(*ip)))
		return XDP_PASS;
	if (transport.decides)
		return processor(ctx, frame, &transport);
	key.where = ctx->ingress_ifindex << 8 | ip->protocol;
	flow = bpf_map_lookup_elem(&flows4, &key);
	if (!flow || !stands(&flow->head, now, time, frame) || !read_next_hop(&flow->head, length, &to))
		return processor(ctx, frame, &transport);

	if (flow->head.flags & TRANSLATES) {
		ip->saddr = flow->src;
		ip->daddr = flow->dst;
		write_transport(l4, &transport, &flow->head);
	}
	ip->ttl -= 1;
	ip->check = changed(ip->check, flow->head.l3_change);
	count(&flow->head, to.place, length, now, time);
	return send(ctx, frame, end - (void *)ip - length, &to, &now->gates[EGRESS_GROUP(flow->head.flags)], time);
}

static __always_inline int ipv6(struct xdp_md *ctx, struct ethhdr *frame, void *end,
				struct control *now, __u64 time)
{
	struct ipv6hdr *ip = (void *)(frame + 1);
	void *l4 = ip + 1;
	struct transport transport = {};
	struct next_hop to;
	struct key6 key;
	struct flow6 *flow;
	__u32 length, sum = 0;

	if (l4 > end || ip->version != 6 || ip->hop_limit <= 1)
		return XDP_PASS;
	length = bpf_ntohs(ip->payload_len);
	if (length > end - l4)
		return XDP_PASS;
	transport.protocol = ip->nexthdr;
	if (ip->nexthdr == IPPROTO_ICMP || !read_transport(l4, end, length, &transport))
		return XDP_PASS;

	__builtin_memcpy(key.src, &ip->saddr, 16);
	__builtin_memcpy(key.dst, &ip->daddr, 16);
	key.src_port = transport.src_port;
	key.dst_port = transport.dst_port;
#pragma unroll
	for (int i = 0; i < 16; i++)
		sum += ((__u16 *)&ip->saddr)[i];
	if (lacks_sum(transport.sum, transport.protocol, sum, l4, end, length))
		return XDP_PASS;
	if (transport.decides)
		return processor(ctx, frame, &transport);
	length += sizeof(*ip);
	key.where = ctx->ingress_ifindex << 8 | ip->nexthdr;
	flow = bpf_map_lookup_elem(&flows6, &key);
	if (!flow || !stands(&flow->head, now, time, frame) || !read_next_hop(&flow->head, length, &to))
		return processor(ctx, frame, &transport);

	if (flow->head.flags & TRANSLATES) {
		__builtin_memcpy(&ip->saddr, flow->src, 16);
		__builtin_memcpy(&ip->daddr, flow->dst, 16);
		write_transport(l4, &transport, &flow->head);
	}
	ip->hop_limit -= 1;
	count(&flow->head, to.place, length, now, time);
	return send(ctx, frame, end - (void *)ip - length, &to, &now->gates[EGRESS_GROUP(flow->head.flags)], time);
}

SEC("xdp")
int fast_path(struct xdp_md *ctx)
{
	void *end = (void *)(long)ctx->data_end;
	struct ethhdr *frame = (void *)(long)ctx->data;
	__u32 first = 0;
	struct control *now = bpf_map_lookup_elem(&control, &first);
	__u64 time;

	if (!now || (void *)(frame + 1) > end)
		return XDP_PASS;
	time = bpf_ktime_get_coarse_ns();
	if (!forwards(now, time))
		return XDP_PASS;
	if (frame->h_proto == bpf_htons(ETH_P_IP))
		return ipv4(ctx, frame, end, now, time);
	if (frame->h_proto == bpf_htons(ETH_P_IPV6))
		return ipv6(ctx, frame, end, now, time);
	return XDP_PASS;
}

static __always_inline void take(void *flows, struct recall *order)
{
	struct decision *flow = bpf_map_lookup_elem(flows, &order->key);

	if (!flow)
		return;
	order->seen = flow->seen;
	order->packets = flow->packets;
	order->bytes = flow->bytes;
	bpf_map_delete_elem(flows, &order->key);
}

/*
 * Stands at no device. The node runs it on a frame of orders, since bpf(2) has no call that reads and removes many entries
 * by their keys.
 */
SEC("xdp")
int recall(struct xdp_md *ctx)
{
	void *end = (void *)(long)ctx->data_end;
	struct recall *order = (void *)(long)ctx->data;

	for (int done = 0; done < RECALLS && (void *)(order + 1) <= end; done++, order++) {
		if (order->is_six)
			take(&flows6, order);
		else
			take(&flows4, order);
	}
	return XDP_PASS;
}

/* The kernel gives the precise clock to programs of this licence only. */
char LICENSE[] SEC("license") = "Dual MIT/GPL";
