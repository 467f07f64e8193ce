/* Reads the lease of a writer. The library of an SQL engine links this file, and decides what an expired lease forbids. */
#include "lease.h"

#include <time.h>

#define MAGIC "borealis-lease-3" /* the layout of the table: change it with shared_lease.py */

static struct {
  char magic[16];
  uint64_t users; /* processes that have loaded the library, not by fork */
  int64_t until;  /* nanoseconds of CLOCK_MONOTONIC; 0 for an instance that needs no lease */
  uint64_t refusal;
  uint64_t refused; /* clients */
} *lease;

__attribute__((constructor)) static void map_lease(void) {
  lease = map_table("BOREALIS_LEASE", MAGIC);
  if (lease) __atomic_fetch_add(&lease->users, 1, __ATOMIC_RELAXED);
}

int lease_passed(void) {
  int64_t until = lease ? __atomic_load_n(&lease->until, __ATOMIC_ACQUIRE) : 0;
  struct timespec now;
  return until && !clock_gettime(CLOCK_MONOTONIC, &now) && now.tv_sec * 1000000000LL + now.tv_nsec >= until;
}

enum refusal judge_client(void) {
  enum refusal refusal = lease ? __atomic_load_n(&lease->refusal, __ATOMIC_ACQUIRE) : NO_REFUSAL;
  if (refusal) __atomic_fetch_add(&lease->refused, 1, __ATOMIC_RELAXED);
  return refusal;
}
