/* Records which pages of which files the server writes, for the materializer.

   Pages are marked in memory that all processes of the server share: a file that
   borealis_engine/instance/directory/write_notes.py creates, reads and clears. An unknown part of a file counts as all of it. A
   needless mark costs a copy, but a missing one would lose a change. So an overflow of the table is flagged. */
#include "write_notes.h"

#define MAGIC "borealis-notes-2" /* the layout of the table: change it with write_notes.py */
#define EXTENT_PAGES 1024
#define EXTENT_BITS 24
#define NEIGHBOURS 16 /* extents of a file whose slots lie side by side */
#define WHOLE 0xFFFFFF /* in place of an extent's number: any page of the file may have changed */
#define PROBES 128

struct table {
  char magic[16];
  uint64_t slots; /* a power of two */
  uint64_t full;  /* 1: there was no slot for a mark */
  uint64_t users; /* processes that have mapped the table themselves, not by fork */
  char rest[4096 - 40];
  uint64_t keys[]; /* one for each slot, 0 while it is free; then EXTENT_PAGES bits for each slot */
};

static struct table *table; /* NULL until the first call, and if there is none */

int notes_wanted(void) {
  static int initialized;
  if (!initialized) {
    initialized = 1;
    table = map_table("BOREALIS_WRITE_NOTES", MAGIC);
    if (table) __atomic_fetch_add(&table->users, 1, __ATOMIC_RELAXED);
  }
  return table != nullptr;
}

static void mark(ino_t inode, uint64_t extent, unsigned first, unsigned last) { /* the pages [first, last] */
  uint64_t key = (uint64_t)inode << EXTENT_BITS | (extent & WHOLE) | 1ULL << 63;
  uint64_t mask = table->slots - 1;
  uint64_t hash = key / NEIGHBOURS * 0x9E3779B97F4A7C15ULL;
  hash = (hash ^ hash >> 32) * 0xC2B2AE3D27D4EB4FULL;
  uint64_t slot = ((hash >> 40) + key % NEIGHBOURS) & mask;
  for (int probe = 0; probe < PROBES; probe++, slot = (slot + (hash >> 16 | 1)) & mask) {
    uint64_t found = __atomic_load_n(&table->keys[slot], __ATOMIC_RELAXED);
    if (!found && __atomic_compare_exchange_n(&table->keys[slot], &found, key, 0, __ATOMIC_RELAXED, __ATOMIC_RELAXED))
      found = key;
    if (found != key) continue;
    uint64_t *bits = table->keys + table->slots + slot * (EXTENT_PAGES / 64);
    for (unsigned word = first / 64; word <= last / 64; word++) {
      uint64_t from = word == first / 64 ? ~0ULL << first % 64 : ~0ULL;
      uint64_t upto = word == last / 64 ? ~0ULL >> (63 - last % 64) : ~0ULL;
      __atomic_fetch_or(&bits[word], from & upto, __ATOMIC_RELAXED);
    }
    return;
  }
  __atomic_store_n(&table->full, 1, __ATOMIC_RELAXED);
}

void note_range(const struct stat *file, uint64_t start, uint64_t end) {
  if (start >= end || !notes_wanted()) return;
  uint64_t last = (end - 1) / PAGE;
  for (uint64_t page = start / PAGE; page <= last; page = (page / EXTENT_PAGES + 1) * EXTENT_PAGES) {
    uint64_t extent = page / EXTENT_PAGES;
    mark(file->st_ino, extent, page % EXTENT_PAGES,
         last / EXTENT_PAGES == extent ? last % EXTENT_PAGES : EXTENT_PAGES - 1);
  }
}

void note_whole(const struct stat *file) {
  if (notes_wanted()) mark(file->st_ino, WHOLE, 0, 0);
}
