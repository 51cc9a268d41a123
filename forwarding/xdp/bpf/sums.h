/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* The Internet checksum (RFC 1071): how it follows a change, and whether a packet has one at all. */
#pragma once

#include <linux/bpf.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#include "fast_path.h"

static __always_inline __u32 fold(__u32 sum)
{
	sum = (sum & 0xffff) + (sum >> 16);
	return (sum & 0xffff) + (sum >> 16);
}

/* RFC 1624, equation 3. `change` is the sum of all new words and of the complements of the old ones. */
static __always_inline __u16 changed(__u16 checksum, __u16 change)
{
	return ~fold((__u16)~checksum + change);
}

/* Whether the `length` bytes at `l4` and their `pseudo` header add up. Those of a jumbo frame are not added. */
static __always_inline int adds_up(__u8 *l4, void *end, __u32 length, __u32 pseudo)
{
	__u32 sum = pseudo;

#pragma nounroll
	for (__u32 words = 0; words < LONGEST / 2; words++, l4 += 2, length -= 2) {
		if (length < 2) {
			if (length && (void *)(l4 + 1) <= end)
				sum += bpf_htons(*l4 << 8);
			return fold(sum) == 0xffff;
		}
		if ((void *)(l4 + 2) > end)
			break;
		sum += *(__u16 *)l4;
	}
	return 0;
}

/*
 * A sender on this host may leave the sum to a card that is not there: its header then has that of the pseudo header
 * alone. A whole sum looks the same once in 65 536 packets, and is told apart by adding up: on the long way that packet
 * would be overtaken by the next ones of its flow.
 */
static __always_inline int lacks_sum(__u16 sum, __u8 protocol, __u32 addresses, void *l4, void *end, __u32 length)
{
	/* Never 0, which stands for none and is what an echo has here. */
	__u32 pseudo = fold(addresses + bpf_htons(protocol) + bpf_htons(length));

	return sum == pseudo && !adds_up(l4, end, length, pseudo);
}
