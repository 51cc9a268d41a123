/* SPDX-License-Identifier: GPL-2.0-only OR Apache-2.0 */
/* Hints for the compiler. Later versions of libbpf define some of them too. */
#pragma once

#ifndef likely
#define likely(condition) __builtin_expect(!!(condition), 1)
#define unlikely(condition) __builtin_expect(!!(condition), 0)
#endif

/* Makes the compiler store the object at `pointer`, and load it again for later uses. */
#define barrier_data(pointer) asm volatile("" : : "r"(pointer) : "memory")

/* With `#pragma unroll`, clang keeps a loop whose count becomes a constant only when its function is inlined. */
#define UNROLL _Pragma("clang loop unroll(full)")
