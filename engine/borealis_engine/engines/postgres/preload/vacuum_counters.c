/* Adds to a table's cumulative statistics, for which PostgreSQL has no SQL function.

   The agent supplies the offset of the counters, and first verifies it on an entry that belongs to no table. */
#include "vacuum_counters.h"

#include <inttypes.h>
#include <stdio.h>

#define REQUEST "borealis-vacuum-counters %u %" SCNu32 " %" SCNu32 " %" SCNd64 " %" SCNd64 " %" SCNd64

enum { OF_DATABASE = 1, OF_RELATION = 2 };               /* PGSTAT_KIND_* (pgstat.h) */
enum { HEADER_WORDS = 3, LEAST_WORDS = 21, COUNTERS = 3 }; /* PgStatShared_Common, and the smallest PgStat_StatTabEntry */

struct entry { /* the beginning of PgStat_EntryRef (utils/pgstat_internal.h) */
  void *hashed;
  int64_t *words;
};

/* `object` has 32 bits before PostgreSQL 18, in the same register */
struct entry *pgstat_get_entry_ref_locked(int kind, uint32_t database, uint64_t object, bool nowait) __attribute__((weak));
void pgstat_unlock_entry(struct entry *) __attribute__((weak));
bool superuser(void) __attribute__((weak));

void add_vacuum_counters(const char *path) {
  unsigned first;
  uint32_t database, table;
  int64_t counts[COUNTERS];
  if (sscanf(path, REQUEST, &first, &database, &table, &counts[0], &counts[1], &counts[2]) != 3 + COUNTERS) return;
  if (!pgstat_get_entry_ref_locked || !superuser() || first > LEAST_WORDS - COUNTERS) return;
  pgstat_unlock_entry(pgstat_get_entry_ref_locked(OF_DATABASE, database, 0, false)); /* autovacuum skips one without an entry */
  struct entry *entry = pgstat_get_entry_ref_locked(OF_RELATION, database, table, false);
  for (unsigned each = 0; each < COUNTERS; each++) entry->words[HEADER_WORDS + first + each] += counts[each];
  pgstat_unlock_entry(entry);
}
