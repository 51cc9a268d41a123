/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* The Internet checksum (RFC 1071), and the digest that validates copies of map entries. */
#pragma once

#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>

/* For reading structures and headers word by word. */
typedef __u32 __attribute__((may_alias)) word;
typedef __u16 __attribute__((may_alias)) half;

static __always_inline __u32 fold(__u64 sum)
{
	sum = (__u32)sum + (sum >> 32);
	sum = (sum & 0xffff) + (sum >> 16);
	sum = (sum & 0xffff) + (sum >> 16);
	return (sum & 0xffff) + (sum >> 16);
}

static __always_inline __u64 add(const void *data, int words)
{
	__u64 sum = 0;

#pragma unroll
	for (int i = 0; i < words; i++)
		sum += ((const word *)data)[i];
	return sum;
}

/* RFC 1624's ~m + m' over all words. */
static __always_inline __u32 difference(const void *old, const void *new, int words)
{
	return fold(words * 0xffffffffULL - add(old, words) + add(new, words));
}

/* RFC 1624, equation 3. */
static __always_inline __u16 changed(__u16 checksum, __u32 change)
{
	return ~fold((__u16)~checksum + change);
}

static __always_inline __u32 differs(const void *one, const void *other, int words)
{
	__u32 bits = 0;

#pragma unroll
	for (int i = 0; i < words; i++)
		bits |= ((const word *)one)[i] ^ ((const word *)other)[i];
	/* Without this the compiler makes one branch per word. */
	barrier_var(bits);
	return bits;
}

/* Continues the digest `sum` over `data`; src/layout.rs has the same function. */
static __always_inline __u32 digest(__u32 sum, const void *data, int words)
{
#pragma unroll
	for (int i = 0; i < words; i++)
		sum = (sum + ((const word *)data)[i]) * 0x9e3779b1;
	return sum;
}
