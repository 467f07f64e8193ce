/* Makes logical replication slots outlive their writer. borealis_engine/engines/postgres/slots is the agent's side, and
   docs/design/postgresql.md#replication-slots has the reasons.

   1. PostgreSQL renames a file before it acts on a new state of a slot, and a directory before it drops one. On the
      writer, that call waits until the agent has committed the change.
   2. The agent writes the files of the stored slots before a promotion, and has its session load them. Until then users
      cannot create slots.
   3. A server that is promoted before it admits a session keeps all old rows of the catalogs until its slots are loaded.
   4. The agent fetches a segment from the volume if a decoding process does not find it (wal_cache.c).
   5. No checkpoint deletes the snapshots and mappings that a stored slot needs. A replica knows of no slots, and would
      delete them all. */
#include "slot_table.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "agent_request.h"
#include "internals.h"
#include "light_checkpoints.h"
#include "startup_listing.h"
#include "vacuum_counters.h"
#include "wal_cache.h"
#include "wal_level.h"

#define SLOTS "pg_replslot/"

/* Return the rest of a path that begins with `prefix`, or nullptr. PostgreSQL's paths are relative to its data directory. */
static const char *behind(const char *path, const char *prefix) {
  return strncmp(path, prefix, strlen(prefix)) ? nullptr : path + strlen(prefix);
}

static int fail(int error) {
  errno = error;
  return -1;
}

/* --- rule 1 */

int rename(const char *from, const char *to) {
  NEXT(rename);
  const char *name = are_slots_loaded() ? behind(from, SLOTS) : nullptr;
  if (name) {
    size_t size = strcspn(name, "./"); /* a slot that is being created has the directory NAME.tmp, and no state yet */
    if (!strcmp(name + size, ".tmp/state.tmp")) require_logical_level(from);
    const char *verb = !name[size] ? "drop" : !strcmp(name + size, "/state.tmp") ? "save" : nullptr;
    if (verb && !ask_agent(slot_table->socket, verb, name, size)) return fail(EIO);
  }
  return next(from, to);
}

/* --- rule 2 */

/* AddressSanitizer creates the folder of its reports before it has mapped its shadow memory. */
__attribute__((no_sanitize_address)) int mkdir(const char *path, mode_t mode) {
  NEXT(mkdir);
  if (!slot_table) return next(path, mode);
  /* The log writer's slot is created before the proof, on which `serves_user` depends. */
  int is_of_user = behind(path, SLOTS) && strcmp(path, SLOTS "volume.tmp") && serves_user();
  return !are_slots_loaded() && is_of_user ? fail(EROFS) : next(path, mode);
}

DIR *opendir(const char *path) {
  NEXT(opendir);
  if (!strcmp(path, "borealis-reserved-transaction-id")) take_reserved_transaction_id(); /* sql/transaction_ids.py */
  if (slot_table && slot_table->loader && slot_table->loader == (uint64_t)process_id()) {
    slot_table->loader = 0;
    if (slot_table->control_size) slot_table->last_removed = hold_wal(slot_table->control_size);
    else load_slots();
  }
  add_vacuum_counters(path);
  follow_checkpoint(path);
  return open_folder(path, next);
}

/* --- rules 3 and 5 */

static int is_needed(const char *path) {
  uint32_t high, low;
  if (sscanf(path, "pg_logical/mappings/map-%*x-%*x-%" SCNx32 "_%" SCNx32, &high, &low) != 2 &&
      (sscanf(path, "pg_logical/snapshots/%" SCNx32 "-%" SCNx32, &high, &low) != 2 || strstr(path, ".tmp")))
    return 0;
  return ((uint64_t)high << 32 | low) >= __atomic_load_n(&slot_table->keep_from, __ATOMIC_ACQUIRE);
}

int unlink(const char *path) {
  NEXT(unlink);
  if (slot_table && behind(path, "pg_logical/") && is_needed(path)) return 0;
  if (delete_segment(path)) return 0;
  int failed = next(path);
  if (!failed && slot_table && !are_slots_loaded() && !strcmp(path, "promote")) hold_catalog_rows(); /* in the startup process */
  return failed;
}
