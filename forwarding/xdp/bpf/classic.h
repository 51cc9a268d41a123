/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/*
 * An interpreter for the classic BPF programs that libpcap compiles. XDP cannot run them natively.
 *
 * It sees only the start of a frame. wire::capture::Filter validates the program, and decides what this cannot.
 */
#pragma once

#include "maps.h"

#define FILTER_BYTES 128

enum verdict { RUNNING, NO_MATCH, MATCH, UNDECIDED };

struct machine {
	__u32 a, x, pc, length;
	__u32 memory[BPF_MEMWORDS];
	__u8 frame[FILTER_BYTES + 4];
};

MAP(machines, PERCPU_ARRAY, 1, 0, 4, sizeof(struct machine));

static __always_inline enum verdict classic_load(struct machine *m, __u16 code, __u32 k, __u32 *out)
{
	__u32 size = BPF_SIZE(code) == BPF_W ? 4 : BPF_SIZE(code) == BPF_H ? 2 : 1;
	__u64 offset = k;
	const __u8 *at;

	switch (BPF_MODE(code)) {
	case BPF_IMM:
		*out = k;
		return RUNNING;
	case BPF_LEN:
		*out = m->length;
		return RUNNING;
	case BPF_MEM:
		*out = m->memory[k % BPF_MEMWORDS];
		return RUNNING;
	case BPF_IND:
		offset += m->x;
	}
	if (offset + size > m->length)
		return NO_MATCH;
	if (offset + size > FILTER_BYTES)
		return UNDECIDED;
	barrier_var(offset);
	at = m->frame + offset % FILTER_BYTES;
	*out = ((__u32)at[0] << 24 | at[1] << 16 | at[2] << 8 | at[3]) >> (32 - 8 * size);
	if (BPF_MODE(code) == BPF_MSH)
		*out = (*out & 15) * 4;
	return RUNNING;
}

static __always_inline __u32 classic_compute(__u16 op, __u32 a, __u32 b)
{
	switch (op) {
	case BPF_ADD: return a + b;
	case BPF_SUB: return a - b;
	case BPF_MUL: return a * b;
	case BPF_DIV: return a / b;
	case BPF_MOD: return a % b;
	case BPF_OR: return a | b;
	case BPF_AND: return a & b;
	case BPF_XOR: return a ^ b;
	case BPF_LSH: return b < 32 ? a << b : 0;
	case BPF_RSH: return b < 32 ? a >> b : 0;
	default: return -a;
	}
}

static __always_inline int classic_test(__u16 op, __u32 a, __u32 b)
{
	return op == BPF_JEQ ? a == b : op == BPF_JGT ? a > b : op == BPF_JGE ? a >= b : (a & b) != 0;
}

/* Runs one instruction. As a global function it is verified once, not for each round of the loop. */
__noinline int classic_step(void)
{
	struct capture *settings = element(&capture, 0);
	struct machine *m = element(&machines, 0);
	struct sock_filter it;
	__u32 operand;
	__u16 op;

	if (!settings || !m)
		return NO_MATCH;
	it = settings->filter[m->pc++ % FILTER_LENGTH];
	op = BPF_OP(it.code);
	operand = BPF_SRC(it.code) == BPF_X ? m->x : it.k;
	switch (BPF_CLASS(it.code)) {
	case BPF_LD:
		return classic_load(m, it.code, it.k, &m->a);
	case BPF_LDX:
		return classic_load(m, it.code, it.k, &m->x);
	case BPF_ST:
		m->memory[it.k % BPF_MEMWORDS] = m->a;
		break;
	case BPF_STX:
		m->memory[it.k % BPF_MEMWORDS] = m->x;
		break;
	case BPF_ALU:
		if (!operand && (op == BPF_DIV || op == BPF_MOD))
			return NO_MATCH;
		m->a = classic_compute(op, m->a, operand);
		break;
	case BPF_JMP:
		m->pc += op == BPF_JA ? it.k : classic_test(op, m->a, operand) ? it.jt : it.jf;
		break;
	case BPF_RET:
		return (BPF_RVAL(it.code) == BPF_A ? m->a : it.k) ? MATCH : NO_MATCH;
	default:
		if (BPF_MISCOP(it.code) == BPF_TAX)
			m->x = m->a;
		else
			m->a = m->x;
	}
	return RUNNING;
}

/* Filters the frame in this CPU's machine. */
__noinline int classic_run(void)
{
#pragma nounroll
	for (int step = 0; step < FILTER_LENGTH; step++) {
		int verdict = classic_step();

		if (verdict != RUNNING)
			return verdict;
	}
	return NO_MATCH;
}
