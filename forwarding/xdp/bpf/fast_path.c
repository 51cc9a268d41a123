// SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0
/*
 * The fast path applies a session processor's decision to the later packets of a flow, in XDP or at TC ingress.
 *
 * Everything else reaches a session processor unmodified: unknown flows, SYN, fragments, IP options, expiring TTLs,
 * oversized packets and inconsistent headers. So do SYN-ACK, FIN and RST, unless their flow reports its segments.
 */
#include "tc.h"
#include "xdp.h"

/* The node does not run this while it moves flows to a larger table. */
static __always_inline void take(void *tables, struct recall *request)
{
	void *flows = element(tables, CURRENT + part_of(&request->key));
	struct flow *flow = flows ? bpf_map_lookup_elem(flows, &request->key) : NULL;

	if (!flow)
		return;
	request->seen = flow->seen;
	request->packets = flow->packets;
	request->bytes = flow->bytes;
	bpf_map_delete_elem(flows, &request->key);
}

/* bpf(2) cannot read and delete many entries by key, so the node runs this program on a frame of requests. */
SEC("xdp")
int recall(struct xdp_md *ctx)
{
	void *end = (void *)(long)ctx->data_end;
	struct recall *request = (void *)(long)ctx->data;

	for (int done = 0; done < RECALLS && (void *)(request + 1) <= end; done++, request++) {
		if (request->key.is_v6)
			take(&tables6, request);
		else
			take(&tables4, request);
	}
	return XDP_PASS;
}

/* Some helpers need a GPL-compatible licence. */
char LICENSE[] SEC("license") = "Dual MIT/GPL";
