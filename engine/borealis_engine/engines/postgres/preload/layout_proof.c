/* Records what the witness backend (layout_proof.h) reads from memory, in the shared table that writer_rules.py creates. */
#include "layout_proof.h"

#include <string.h>

#include "internals.h"

#define MAGIC "borealis-proof-1"  /* the layout of the table: change it with writer_rules.py */
#define READY_FOR_QUERY "Z\0\0\0\5" /* the last message of each answer, without its last byte */

static struct {
  char magic[16];
  uint64_t users;            /* processes that have loaded the library, not by fork */
  uint64_t witness;          /* from the agent: a process id, or 0 */
  uint64_t proven;           /* from the agent: 1 once all comparisons have passed */
  uint64_t waited;           /* the LSN for which the witness waited when it logged a warning, or its last local commit */
  uint64_t written, flushed; /* `confirmed_lsn` at the end of its last answer */
  uint64_t socket_found;     /* whether that answer went to `client_socket` */
} *proof;

__attribute__((constructor)) static void map_proof(void) {
  proof = map_table("BOREALIS_LAYOUT_PROOF", MAGIC);
  if (proof) __atomic_fetch_add(&proof->users, 1, __ATOMIC_RELAXED);
}

int has_volume(void) { return proof != nullptr; }
int layout_proven(void) { return proof && __atomic_load_n(&proof->proven, __ATOMIC_ACQUIRE); }
int proof_pending(void) { return proof && !layout_proven(); }

static int is_witness(void) {
  return proof_pending() && process_id() && __atomic_load_n(&proof->witness, __ATOMIC_ACQUIRE) == (uint64_t)process_id();
}

int witness_wait(void) {
  if (!is_witness() || !waits_for_standby()) return 0;
  proof->waited = transaction_end();
  return 1;
}

int witness_local_commit(uint64_t end) {
  if (!is_witness()) return 0;
  proof->waited = end;
  return 1;
}

void witness_answer(const void *data, size_t size, int fd) {
  if (!is_witness() || size < 6 || memcmp((const char *)data + size - 6, READY_FOR_QUERY, 5)) return;
  proof->written = confirmed_lsn(WRITTEN);
  proof->flushed = confirmed_lsn(FLUSHED);
  proof->socket_found = fd == client_socket();
}
