/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* The Internet checksum (RFC 1071), and the digest that validates copies of map entries. */
#pragma once

#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>

#include "compiler.h"

/* For reading structures and headers word by word. */
typedef __u64 __attribute__((may_alias)) quad;
typedef __u32 __attribute__((may_alias)) word;
typedef __u16 __attribute__((may_alias)) half;

/*
 * Reduces a sum below 2^48 to 16 bits. The factor is (2^64 - 1) / 0xffff, so the top of the product is the sum modulo
 * 0xffff, with 0xffff for a positive multiple.
 */
static __always_inline __u32 fold(__u64 sum)
{
	return sum * 0x0001000100010001 >> 48;
}

static __always_inline __u64 add(const void *data, int words)
{
	__u64 sum = 0;

	UNROLL
	for (int i = 0; i < words; i++)
		sum += ((const word *)data)[i];
	return sum;
}

/* RFC 1624's ~m + m' over all words, not folded. */
static __always_inline __u64 difference(const void *old, const void *new, int words)
{
	return words * 0xffffffffULL - add(old, words) + add(new, words);
}

/* RFC 1624, equation 3. */
static __always_inline __u16 changed(__u16 checksum, __u64 change)
{
	return ~fold((__u16)~checksum + change);
}

static __always_inline __u32 differs(const void *one, const void *other, int words)
{
	__u32 bits = 0;

	UNROLL
	for (int i = 0; i < words; i++)
		bits |= ((const word *)one)[i] ^ ((const word *)other)[i];
	/* Without this the compiler makes one branch per word. */
	barrier_var(bits);
	return bits;
}

/* Continues the digest `sum`; src/layout.rs has the same function. Only the upper bits depend on all of the input. */
static __always_inline __u64 digest(__u64 sum, __u64 value)
{
	return (sum + value) * 0x9e3779b97f4a7c15;
}

/* Copies memory that may change meanwhile, and continues the digest `sum` over the copy. */
static __always_inline __u64 copy_and_digest(__u64 sum, void *to, const void *from, int quads)
{
	UNROLL
	for (int i = 0; i < quads; i++) {
		__u64 value = ((const volatile quad *)from)[i];

		((quad *)to)[i] = value;
		sum = digest(sum, value);
	}
	return sum;
}
