/** The file mappings whose SIGBUS the addon handles; see faults.c. */
#ifndef ORBITKV_FAULTS_H
#define ORBITKV_FAULTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct guarded_range {
  struct guarded_range *previous;
  struct guarded_range *next;
  uint8_t *address;
  size_t length;
  /** Incremented at each fault, unless it is NULL. */
  volatile int32_t *fault_count;
  /** How many of its pages have been replaced by zeros, and where the first of them is. */
  size_t faults;
  size_t first_fault_offset;
};

/** Takes SIGBUS back from libuv. The main thread calls it at the start, and whenever its listeners have changed. */
void reclaim_faults(void);
void guard_range(struct guarded_range *range);
/** Call it before the range is unmapped. */
void unguard_range(struct guarded_range *range);
/** Call it before the memory of a count is freed. */
void forget_fault_count(const volatile int32_t *count);

#endif
